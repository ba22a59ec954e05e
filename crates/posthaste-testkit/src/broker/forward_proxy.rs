//! An HTTP forward proxy for which every host is loopback.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::shared::Shared;

/// `relay:s3cret/@`, which [`ForwardProxy::url`] has.
const CREDENTIALS: &str = "Basic cmVsYXk6czNjcmV0L0A=";

/// Serves CONNECT and absolute-form requests with the right credentials, until it is dropped.
#[derive(Debug)]
pub struct ForwardProxy {
    /// Its address.
    pub address: SocketAddr,
    state: Shared<State>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct State {
    requests: Vec<String>,
    refusal: Option<u16>,
}

impl ForwardProxy {
    /// Starts a proxy.
    ///
    /// # Panics
    /// If it cannot listen.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let (address, state) = (listener.local_addr().expect("an address"), Shared::default());
        let shared = state.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, shared.clone()));
            }
        });
        Self { address, state, task }
    }

    /// Its URL with credentials. The password contains `s3cret`.
    pub fn url(&self) -> String {
        format!("http://relay:s3cret%2F%40@{}", self.address)
    }

    /// The method and target of each request so far.
    pub fn requests(&self) -> Vec<String> {
        self.state.lock().requests.clone()
    }

    /// Answers new requests with this status, or serves them again.
    pub fn refuse(&self, status: Option<u16>) {
        self.state.lock().refusal = status;
    }
}

impl Drop for ForwardProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(stream: TcpStream, state: Shared<State>) -> io::Result<()> {
    let (mut client, mut head) = (BufReader::new(stream), String::new());
    while client.read_line(&mut head).await? > "\r\n".len() {}
    let mut words = head.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let (credentials, headers): (Vec<_>, Vec<_>) =
        head.lines().skip(1).partition(|line| line.to_ascii_lowercase().starts_with("proxy-authorization:"));
    let is_allowed = matches!(credentials[..], [line] if line.ends_with(CREDENTIALS));
    let refusal = {
        let mut state = state.lock();
        state.requests.push(format!("{method} {target}"));
        state.refusal.or((!is_allowed).then_some(407))
    };
    let location = target.trim_start_matches("http://");
    let (address, path) = location.split_at(location.find('/').unwrap_or(location.len()));
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    let server = match (refusal, port) {
        (Some(status), _) => Err(status),
        (_, Some(port)) => TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.map_err(|_| 502),
        _ => Err(400),
    };
    match server {
        Ok(mut server) => {
            if method == "CONNECT" {
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            } else {
                // One request per connection, so that the next one is not passed on unread.
                let head =
                    format!("{method} {path} HTTP/1.1\r\nconnection: close\r\n{}\r\n", headers.join("\r\n"));
                server.write_all(head.as_bytes()).await?;
            }
            copy_bidirectional(&mut client, &mut server).await.map(drop)
        }
        Err(status) => {
            let response =
                format!("HTTP/1.1 {status} Proxy\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
            client.write_all(response.as_bytes()).await?;
            // Closing with an unread body would reset the connection.
            tokio::io::copy(&mut client, &mut tokio::io::sink()).await.map(drop)
        }
    }
}
