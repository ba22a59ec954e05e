//! Tests a connection without sending a request, which reqwest cannot do.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use posthaste_connect::addresses::{AddressOrder, ConnectError, Limit};
use posthaste_connect::{ProxyServer, Tls};
use reqwest::{StatusCode, Url};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::failure::status_text;

const MAX_HEAD_BYTES: usize = 8 * 1024;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to a URL's server, through a tunnel if there is a proxy, and completes the TLS handshake if there is `tls`.
pub(crate) async fn check(
    url: &Url,
    proxy: Option<&ProxyServer>,
    tls: Option<&Tls>,
    order: &AddressOrder,
    limit: Duration,
) -> Result<(), ConnectError<io::Error>> {
    let host = url.host_str().unwrap_or_default();
    let port = url.port_or_known_default().unwrap_or_default();
    let name = host.trim_matches(['[', ']']);
    let handshake = |mut stream: Box<dyn Stream>| async move {
        if let Some(proxy) = proxy {
            stream = secure(stream, &proxy.host, tls.filter(|_| proxy.uses_tls)).await?;
            open_tunnel(&mut stream, &format!("{host}:{port}"), proxy).await?;
        }
        secure(stream, name, tls).await.map(drop)
    };

    // The HTTP client shares the order, and knows the addresses by port 0.
    let (peer, peer_port) = proxy.map_or((name, port), |proxy| (&*proxy.host, proxy.port));
    let open = |_, mut address: SocketAddr| async move {
        address.set_port(peer_port);
        let stream = TcpStream::connect(address).await.map_err(ConnectError::Unreachable)?;
        handshake(Box::new(stream)).await.map_err(ConnectError::Handshake)
    };
    order.connect(&[(peer, 0)], Limit::Total(limit), open).await
}

async fn secure(stream: Box<dyn Stream>, host: &str, tls: Option<&Tls>) -> io::Result<Box<dyn Stream>> {
    let Some(tls) = tls else { return Ok(stream) };
    Ok(Box::new(tls.connector().connect(tls.server_name(host)?, stream).await?))
}

async fn open_tunnel(stream: &mut Box<dyn Stream>, address: &str, proxy: &ProxyServer) -> io::Result<()> {
    let authorization = proxy.credentials.as_ref().map_or_else(String::new, |(user, password)| {
        let credentials = STANDARD.encode(format!("{}:{}", user.expose(), password.expose()));
        format!("Proxy-Authorization: Basic {credentials}\r\n")
    });
    let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    // Byte by byte, because what follows the head belongs to TLS.
    let mut head = Vec::new();
    while !(head.ends_with(b"\n\r\n") || head.ends_with(b"\n\n")) && head.len() < MAX_HEAD_BYTES {
        head.push(stream.read_u8().await.map_err(|_| io::Error::other("CONNECT was not answered"))?);
    }
    match head.split(u8::is_ascii_whitespace).nth(1).and_then(|code| StatusCode::from_bytes(code).ok()) {
        Some(StatusCode::OK) => Ok(()),
        Some(status) => Err(io::Error::other(format!("CONNECT was refused: {}", status_text(status)))),
        None => Err(io::Error::other("the response to CONNECT is not HTTP")),
    }
}
