//! ```sh
//! cargo run -- shop.db
//! ```

use std::path::PathBuf;
use std::sync::Arc;

use posthaste::{BoxError, shutdown_signal};
use posthaste_example_diesel::{Order, Shop};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let path = PathBuf::from(std::env::args().nth(1).unwrap_or_else(|| "shop.db".to_owned()));
    let (mut shop, relay) = Shop::open(&path, Arc::new(|id| println!("confirmed order {id}"))).await?;
    let relay = tokio::spawn(relay.run_until(shutdown_signal()?));
    let id = i64::from(std::process::id());
    tokio::task::spawn_blocking(move || shop.place(&Order { id, total: "12.50" })).await??;
    println!("placed order {id}; Ctrl-C stops the relay");
    relay.await??;
    Ok(())
}
