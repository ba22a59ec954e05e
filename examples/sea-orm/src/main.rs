//! ```sh
//! createdb shop && psql shop -c 'CREATE TABLE orders (id bigint PRIMARY KEY, total text NOT NULL)'
//! DATABASE_URL=postgres://localhost/shop cargo run
//! ```

use std::sync::Arc;

use posthaste::{BoxError, shutdown_signal};
use posthaste_example_sea_orm::Shop;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = std::env::var("DATABASE_URL")?;
    let (shop, relay) = Shop::open(&url, "public", Arc::new(|id| println!("confirmed order {id}"))).await?;
    let relay = tokio::spawn(relay.run_until(shutdown_signal()?));
    let id = i64::from(std::process::id());
    shop.place(id, "12.50").await?;
    println!("placed order {id}; Ctrl-C stops the relay");
    relay.await??;
    Ok(())
}
