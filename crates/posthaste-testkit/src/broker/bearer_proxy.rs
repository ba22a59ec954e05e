//! SASL OAUTHBEARER for a Kafka broker that knows only PLAIN.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::shared::Shared;

const SASL_HANDSHAKE: [u8; 2] = 17_i16.to_be_bytes();
const SASL_AUTHENTICATE: [u8; 2] = 36_i16.to_be_bytes();

type Accept = dyn Fn(&str) -> bool + Send + Sync;

/// Rewrites each login to PLAIN, with the user `bearer` and, if the token is accepted, the password `accepted`.
#[derive(Debug)]
#[non_exhaustive]
pub struct BearerProxy {
    /// Its address.
    pub address: SocketAddr,
    logins: Shared<Vec<String>>,
    connections: Shared<JoinSet<io::Result<()>>>,
    task: JoinHandle<()>,
}

impl BearerProxy {
    /// Starts a proxy. `accept` gets the token of each login.
    ///
    /// # Panics
    /// If it cannot listen.
    pub async fn start(broker: String, accept: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address");
        let (logins, connections) = (Shared::default(), Shared::<JoinSet<_>>::default());
        let (log, open, accept) = (logins.clone(), connections.clone(), Arc::new(accept));
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                open.lock().spawn(forward(client, broker.clone(), accept.clone(), log.clone()));
            }
        });
        Self { address, logins, connections, task }
    }

    /// The first SASL message of each login so far, with `|` as the separator.
    pub fn logins(&self) -> Vec<String> {
        self.logins.lock().clone()
    }

    /// The number of open connections.
    pub fn open_connections(&self) -> usize {
        let mut connections = self.connections.lock();
        while connections.try_join_next().is_some() {}
        connections.len()
    }

    /// Ends the open connections, so that clients must log in again.
    pub fn disconnect(&self) {
        self.connections.lock().abort_all();
    }
}

impl Drop for BearerProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn forward(
    mut client: TcpStream,
    broker: String,
    accept: Arc<Accept>,
    log: Shared<Vec<String>>,
) -> io::Result<()> {
    let mut broker = TcpStream::connect(broker).await?;
    let ((mut requests, mut to_client), (mut responses, mut to_broker)) = (client.split(), broker.split());
    let rewrite = async {
        loop {
            let mut frame = vec![0; requests.read_u32().await? as usize];
            requests.read_exact(&mut frame).await?;
            // The header ends with the client's id.
            let header = 10 + usize::from(u16::from_be_bytes([frame[8], frame[9]]));
            if frame[..2] == SASL_HANDSHAKE && frame.ends_with(b"OAUTHBEARER") {
                frame.splice(header.., *b"\0\x05PLAIN");
            } else if frame[..2] == SASL_AUTHENTICATE {
                let login = String::from_utf8_lossy(&frame[header + 4..]).replace('\u{1}', "|");
                let is_accepted =
                    login.split('|').find_map(|pair| pair.strip_prefix("auth=Bearer ")).is_some_and(&*accept);
                log.lock().push(login);
                let password = if is_accepted { b"accepted" } else { b"declined" };
                frame.splice(header.., b"\0\0\0\x10\0bearer\0".iter().chain(password).copied());
            }
            let length = u32::try_from(frame.len()).map_err(io::Error::other)?.to_be_bytes();
            to_broker.write_all(&[&length, &*frame].concat()).await?;
        }
    };
    tokio::select! {
        result = rewrite => result,
        result = tokio::io::copy(&mut responses, &mut to_client) => result.map(drop),
    }
}
