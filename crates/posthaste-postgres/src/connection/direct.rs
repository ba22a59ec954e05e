//! Distinguishes a direct connection to a primary from one to a pooler, which may switch the server session at each
//! transaction.
//!
//! A server sends each client its process id, for use in cancel requests. A pooler sends a made-up id. The driver does
//! not expose the id, so this module has it write a cancel request to a buffer.

use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// Whether the announced process is the one that runs queries, and its server is not a standby. A primary cannot become
/// a standby without a restart, which closes the connection.
pub(crate) async fn is_direct_to_primary(client: &Client) -> Result<bool, tokio_postgres::Error> {
    let sql = "SELECT pg_backend_pid() WHERE NOT pg_is_in_recovery()";
    let rows = client.query_typed(sql, &[]).await?;
    let backend = rows.first().map(|row| row.get::<_, i32>(0));

    let mut recorder = Recorder::default();
    client.cancel_token().cancel_query_raw(&mut recorder, PassThrough).await?;
    Ok(backend.is_some() && recorder.process_id() == backend)
}

/// A stream that records what is written to it, and accepts a request for TLS.
#[derive(Debug, Default)]
struct Recorder(Vec<u8>);

impl Recorder {
    /// The process id in a cancel request. The last 16 bytes are its length, its code, the id and a secret key.
    fn process_id(&self) -> Option<i32> {
        let request = self.0.last_chunk::<16>()?;
        Some(i32::from_be_bytes(*request[8..].first_chunk()?))
    }
}

impl AsyncRead for Recorder {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        buf.put_slice(b"S");
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Recorder {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.0.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for &mut Recorder {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

struct PassThrough;

impl<'a> TlsConnect<&'a mut Recorder> for PassThrough {
    type Stream = &'a mut Recorder;
    type Error = io::Error;
    type Future = Ready<io::Result<&'a mut Recorder>>;

    fn connect(self, stream: &'a mut Recorder) -> Self::Future {
        ready(Ok(stream))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::fixed_source;
    use crate::connection::open::open_client;

    /// Runs the check on the URL in an environment variable.
    async fn is_direct(variable: &str, parameters: &str) -> bool {
        let url = std::env::var(variable).expect(variable);
        let separator = if url.contains('?') { '&' } else { '?' };
        let (client, ..) =
            open_client(&fixed_source(&format!("{url}{separator}{parameters}"))).await.unwrap();
        is_direct_to_primary(&client).await.unwrap()
    }

    #[posthaste_test_macros::needs(postgres, pooler)]
    #[tokio::test]
    async fn server_is_distinguished_from_pooler() {
        for mode in ["sslmode=disable", "sslmode=prefer"] {
            assert!(is_direct("POSTHASTE_TEST_POSTGRES", mode).await, "{mode}");
        }
        assert!(!is_direct("POSTHASTE_TEST_POSTGRES_POOLER", "sslmode=disable").await);
    }

    #[test]
    fn process_id_is_read_from_cancel_request_with_or_without_tls() {
        let request = [0, 0, 0, 16, 4, 210, 22, 46, 0, 0, 1, 2, 9, 9, 9, 9];
        assert_eq!(Recorder(request.to_vec()).process_id(), Some(258));
        let after_tls: Vec<_> = [0, 0, 0, 8, 4, 210, 22, 47].into_iter().chain(request).collect();
        assert_eq!(Recorder(after_tls).process_id(), Some(258));
        assert_eq!(Recorder(vec![0; 8]).process_id(), None);
    }
}
