//! An HTTP server with scripted responses, for errors that an emulator does not produce.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::shared::Shared;

type Respond = dyn Fn(&str) -> (u16, String) + Send + Sync;

/// Answers on loopback until it is dropped.
#[derive(Debug)]
pub struct HttpStub {
    /// Its address.
    pub address: SocketAddr,
    requests: Shared<Vec<String>>,
    task: JoinHandle<()>,
}

impl HttpStub {
    /// Starts a server. `respond` gets the whole text of a request, and returns a status and a body.
    ///
    /// # Panics
    /// If it cannot listen.
    pub async fn start(respond: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (requests, respond) = (Shared::default(), Arc::new(respond));
        let log = requests.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, respond.clone(), log.clone()));
            }
        });
        Self { address, requests, task }
    }

    /// The requests so far.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

impl Drop for HttpStub {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(stream: TcpStream, respond: Arc<Respond>, log: Shared<Vec<String>>) -> io::Result<()> {
    let (mut stream, mut request) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut request).await? > "\r\n".len() {}
    let length = request
        .lines()
        .find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok());
    (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut request).await?;
    // A test may wait for an effect of `respond`, and then expects to find the request.
    log.lock().push(request.clone());
    let (status, body) = respond(&request);
    let response = format!(
        "HTTP/1.1 {status} Stub\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await
}
