//! The HTTP server for the health endpoints and the dashboard. It has its own accept loop because `axum::serve` limits
//! neither the number of connections nor how long they stay silent.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use crate::failure::Failure;

/// Delay after an error of the listener itself, such as running out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Limits on the resources that clients can occupy.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The maximum number of connections. A further connection closes the oldest, so that idle clients cannot lock
    /// others out.
    pub(crate) connections: usize,
    pub(crate) header_bytes: usize,
    pub(crate) header_timeout: Duration,
    pub(crate) connection_lifetime: Duration,
}

/// A socket whose connections wait until it is served.
pub(crate) struct Listener {
    pub(crate) address: SocketAddr,
    socket: TcpListener,
}

/// A running server. It stops accepting connections when dropped.
pub(crate) struct Server {
    _task: JoinSet<()>,
}

impl Listener {
    pub(crate) async fn bind(address: SocketAddr) -> Result<Self, Failure> {
        let failed = |error| Failure::failed(format!("cannot listen on {address}: {error}"));
        let socket = TcpListener::bind(address).await.map_err(failed)?;
        Ok(Self { address: socket.local_addr().map_err(failed)?, socket })
    }

    pub(crate) fn serve(self, router: Router, limits: Limits) -> Server {
        Server { _task: JoinSet::from_iter([accept(self.socket, router, limits)]) }
    }
}

async fn accept(listener: TcpListener, router: Router, limits: Limits) {
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                open.retain(|connection| !connection.is_finished());
                if open.len() == limits.connections {
                    open.pop_front().inspect(AbortHandle::abort);
                }
                let router = router.clone().layer(Extension(ConnectInfo(peer)));
                let served =
                    tokio::time::timeout(limits.connection_lifetime, connection(stream, router, limits));
                open.push_back(tokio::spawn(served).abort_handle());
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}

async fn connection(stream: TcpStream, router: Router, limits: Limits) {
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_buf_size(limits.header_bytes)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await;
    if let Err(error) = served {
        tracing::trace!(%error, "an HTTP connection ended");
    }
}
