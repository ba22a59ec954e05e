//! The plain or TLS socket of a connection.
//!
//! lapin closes a connection by sending a request, and waits indefinitely for the reply. An unresponsive broker (a broken
//! network, a blocked connection) would leak a thread at every reconnect, so the publisher keeps a handle to the socket
//! and shuts it down itself.

use std::future::Future;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use futures_core::Stream as AsyncStream;
use futures_io::{AsyncRead, AsyncWrite};
use posthaste_connect::Tls;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

/// A stream to the broker, with the I/O traits that lapin uses.
pub(crate) struct Stream(Pin<Box<dyn TokioIo>>);

trait TokioIo: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Sync {}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Sync> TokioIo for T {}

/// A handle that shuts the socket down when dropped, even if lapin still holds the stream.
#[derive(Debug)]
pub(crate) struct Socket(std::net::TcpStream);

impl Socket {
    pub(crate) fn shutdown(&self) {
        // This fails only if the socket is already disconnected.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.shutdown();
    }
}

/// Prepares a new connection for lapin, and performs the TLS handshake if `tls` is set.
pub(crate) async fn wrap(stream: TcpStream, host: &str, tls: Option<&Tls>) -> io::Result<(Stream, Socket)> {
    stream.set_nodelay(true)?;
    let stream = stream.into_std()?;
    let socket = Socket(stream.try_clone()?);
    let stream = TcpStream::from_std(stream)?;
    let stream = match tls {
        None => Stream(Box::pin(stream)),
        Some(tls) => Stream(Box::pin(tls.connector().connect(tls.server_name(host)?, stream).await?)),
    };
    Ok((stream, socket))
}

/// The runtime for lapin: the current Tokio runtime, with [`Stream`] as its stream type.
pub(crate) type LapinRuntime = RuntimeParts<Tokio, StreamReactor>;

pub(crate) fn runtime() -> Runtime<LapinRuntime> {
    Runtime::new(RuntimeParts::new(Tokio::current(), StreamReactor(Tokio::current())))
}

/// A reactor that opens no sockets, so that lapin uses only the stream passed to it.
#[derive(Debug, Clone)]
pub(crate) struct StreamReactor(Tokio);

impl Reactor for StreamReactor {
    type TcpStream = Stream;
    type Sleep = <Tokio as Reactor>::Sleep;

    fn register<H: Read + Write + Send + 'static>(
        &self,
        _socket: H,
    ) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Stream, _>(io::ErrorKind::Unsupported.into())
    }

    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.0.sleep(duration)
    }

    fn interval(&self, duration: Duration) -> impl AsyncStream<Item = Instant> + Send + 'static {
        self.0.interval(duration)
    }

    fn tcp_connect_addr(
        &self,
        _address: SocketAddr,
    ) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(bytes);
        self.get_mut().0.as_mut().poll_read(cx, &mut buffer).map_ok(|()| buffer.filled().len())
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().0.as_mut().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().0.as_mut().poll_write_vectored(cx, slices)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().0.as_mut().poll_flush(cx)
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().0.as_mut().poll_shutdown(cx)
    }
}
