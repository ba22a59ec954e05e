//! A TLS tunnel, for configurations that the driver does not support.
//!
//! `mysql_async` takes neither a certificate verifier nor a stream. It always checks the host name, rejects the
//! certificates that MySQL generates for itself, and does not encrypt Unix sockets. On a socket it does send the TLS
//! request, though, and then continues in plaintext. So the driver connects to a single-use socket in this process, and
//! this module does the handshake with the server and copies bytes in both directions.

use std::io;

use mysql_async::{Conn, Error, Opts, OptsBuilder, SslOpts};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixListener, UnixStream};

use crate::connection::target::Target;

const HEADER_BYTES: usize = 4;
const TLS_REQUEST_BYTES: usize = HEADER_BYTES + 32;
const BUFFER_BYTES: usize = 64 * 1024;

pub(super) async fn connect(target: &Target, opts: &Opts) -> Result<Conn, Error> {
    if let Some(path) = target.opts.socket() {
        return connect_over(UnixStream::connect(path).await?, target, opts).await;
    }
    let server = match opts.resolved_ips().as_deref() {
        Some([ip]) => TcpStream::connect((*ip, opts.tcp_port())).await?,
        _ => TcpStream::connect((opts.ip_or_hostname(), opts.tcp_port())).await?,
    };
    server.set_nodelay(true)?;
    connect_over(server, target, opts).await
}

async fn connect_over<S>(mut server: S, target: &Target, opts: &Opts) -> Result<Conn, Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let socket = LocalSocket::bind()?;
    let opts = OptsBuilder::from_opts(opts.clone()).socket(Some(&socket.path)).ssl_opts(SslOpts::default());
    let handshake = async move {
        let mut driver = socket.accept().await?;
        let greeting = read_packet(&mut server).await?;
        driver.write_all(&greeting).await?;

        let request = read_packet(&mut driver).await?;
        // Anything else could be a login, which must not be sent unencrypted.
        if request.len() != TLS_REQUEST_BYTES {
            return Err(io::Error::other("the MySQL driver did not request TLS").into());
        }
        server.write_all(&request).await?;

        let name = target.tls.server_name(target.opts.ip_or_hostname())?;
        let server = target.tls_connector.connect(name, server).await?;
        tokio::spawn(forward(driver, server));
        Ok(())
    };
    let (conn, ()) = tokio::try_join!(biased; Conn::new(opts), handshake)?;
    Ok(conn)
}

/// Ends as soon as either side closes, so that a silent server cannot keep the task alive.
async fn forward(mut driver: UnixStream, server: impl AsyncRead + AsyncWrite) {
    let (from_driver, mut to_driver) = driver.split();
    let (from_server, mut to_server) = tokio::io::split(server);
    let ended = tokio::select! {
        biased;
        ended = copy(from_server, &mut to_driver) => ended,
        ended = copy(from_driver, &mut to_server) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a TLS connection ended");
    }
}

async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        to.write_all(&buffer).await?;
        to.flush().await?;
        buffer.clear();
    }
    Ok(())
}

/// Reads exactly one packet, with its header.
async fn read_packet(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut packet = vec![0; HEADER_BYTES];
    stream.read_exact(&mut packet).await?;
    let length = u32::from_le_bytes([packet[0], packet[1], packet[2], 0]);
    packet.resize(HEADER_BYTES + length as usize, 0);
    stream.read_exact(&mut packet[HEADER_BYTES..]).await?;
    Ok(packet)
}

/// The socket that the driver connects to.
struct LocalSocket {
    listener: UnixListener,
    path: String,
}

impl LocalSocket {
    /// An abstract socket needs no writable file system.
    const IS_ABSTRACT: bool = cfg!(target_os = "linux");

    fn bind() -> io::Result<Self> {
        let name = format!("posthaste-{}", uuid::Uuid::new_v4().simple());
        let path = if Self::IS_ABSTRACT {
            format!("\0{name}")
        } else {
            std::env::temp_dir().join(name).display().to_string()
        };
        Ok(Self { listener: UnixListener::bind(&path)?, path })
    }

    /// Accepts only this process: another one could log in with this client's certificate.
    async fn accept(self) -> io::Result<UnixStream> {
        let own_credentials = UnixStream::pair()?.0.peer_cred()?;
        loop {
            let (stream, _) = self.listener.accept().await?;
            if stream.peer_cred().is_ok_and(|peer| peer == own_credentials) {
                return Ok(stream);
            }
        }
    }
}

impl Drop for LocalSocket {
    fn drop(&mut self) {
        if !Self::IS_ABSTRACT {
            // A leftover socket file is harmless.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
