//! ```sh
//! createdb shop && psql shop -c 'CREATE TABLE orders (id bigint PRIMARY KEY, total text NOT NULL)'
//! DATABASE_URL=postgres://localhost/shop cargo run
//! curl -i localhost:8080/orders --json '{"id": 7, "total": "12.50"}'
//! curl localhost:8080/metrics
//! ```

use posthaste::BoxError;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = std::env::var("DATABASE_URL")?;
    let address = std::env::var("ADDRESS").unwrap_or_else(|_| "127.0.0.1:8080".to_owned());
    let listener = TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    let print =
        |record: std::sync::Arc<posthaste::Record>| println!("{} {}", record.event_type, record.message_id());
    posthaste_example_axum_sqlx::serve(&url, "public", listener, print, shutdown()?).await
}

/// Completes on Ctrl-C, or on SIGTERM, which systemd and Kubernetes send.
fn shutdown() -> std::io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
