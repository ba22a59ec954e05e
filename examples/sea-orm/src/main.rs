//! ```sh
//! createdb shop && psql shop -c 'CREATE TABLE orders (id bigint PRIMARY KEY, total text NOT NULL)'
//! DATABASE_URL=postgres://localhost/shop cargo run
//! ```

use posthaste::BoxError;
use posthaste_example_sea_orm::Shop;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = std::env::var("DATABASE_URL")?;
    let (shop, relay) = Shop::open(&url, "public", |record| println!("{}", record.event_type)).await?;
    let relay = tokio::spawn(relay.run_until(shutdown()?));
    let id = i64::from(std::process::id());
    shop.place(id, "12.50").await?;
    println!("placed order {id}; Ctrl-C stops the relay");
    relay.await??;
    Ok(())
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
