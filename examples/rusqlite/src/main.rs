//! ```sh
//! cargo run -- shop.db
//! ```

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};

use posthaste::{BoxError, shutdown_signal};
use posthaste_example_rusqlite::Shop;

/// A command for the main loop.
enum Request {
    Order(String),
    Stop,
}

fn main() -> Result<(), BoxError> {
    let path = PathBuf::from(std::env::args().nth(1).unwrap_or_else(|| "shop.db".to_owned()));
    let mut shop = Shop::open(&path, Arc::new(|id| println!("confirmed order {id}")))?;
    let (sender, requests) = mpsc::channel();
    stop_on_signals(sender.clone())?;
    std::thread::spawn(move || read_orders(&sender));
    println!("Enter one total per line. Ctrl-C stops the program.");
    while let Request::Order(total) = requests.recv()? {
        println!("placed order {}", shop.place(&total)?);
    }
    shop.close()?;
    Ok(())
}

fn read_orders(sender: &Sender<Request>) {
    // Sending fails only after the main loop has ended.
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let _ = sender.send(Request::Order(line));
    }
    let _ = sender.send(Request::Stop);
}

/// Stops the program on Ctrl-C, or on SIGTERM, which systemd and Kubernetes send.
fn stop_on_signals(sender: Sender<Request>) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let signal = runtime.block_on(async { shutdown_signal() })?;
    std::thread::spawn(move || {
        runtime.block_on(signal);
        let _ = sender.send(Request::Stop);
    });
    Ok(())
}
