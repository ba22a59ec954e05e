//! End-to-end tests of the service, each with its own database file.

use std::process::Command;
use std::sync::Arc;

use posthaste_example_diesel::{Order, Shop};
use posthaste_test_program::{Program, SIGNALS};
use tokio::sync::{mpsc, oneshot};

#[tokio::test]
async fn only_committed_orders_are_published() {
    let folder = tempfile::tempdir().unwrap();
    let (published, mut publishes) = mpsc::unbounded_channel();
    let mailer = Arc::new(move |id| published.send(id).unwrap());
    let (mut shop, relay) = Shop::open(&folder.path().join("shop.db"), mailer).await.unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let relay = tokio::spawn(relay.run_until(async {
        let _ = stopped.await;
    }));
    let place = tokio::task::spawn_blocking(move || {
        shop.place(&Order { id: 1, total: "12.50" }).unwrap();
        shop.place(&Order { id: 1, total: "the same number again" }).unwrap_err();
        shop.place(&Order { id: 2, total: "1.00" }).unwrap();
    });
    place.await.unwrap();
    let mut keys = Vec::new();
    for _ in 0..2 {
        keys.push(publishes.recv().await.unwrap());
    }
    keys.sort_unstable();
    assert_eq!(keys, [1, 2]);
    stop.send(()).unwrap();
    assert_eq!(relay.await.unwrap().unwrap().published, 2);
}

#[test]
fn the_program_exits_cleanly_on_a_signal() {
    let folder = tempfile::tempdir().unwrap();
    for signal in SIGNALS {
        let mut command = Command::new(env!("CARGO_BIN_EXE_posthaste-example-diesel"));
        let mut program = Program::start(command.arg(folder.path().join("shop.db")));
        program.wait_for_line("confirmed order");
        program.stop_with(signal);
    }
}
