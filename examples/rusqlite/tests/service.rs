//! End-to-end tests of the program, each with its own database file.

use std::process::Command;
use std::sync::{Arc, mpsc};

use posthaste_example_rusqlite::Shop;
use posthaste_test_program::{Program, SIGNALS};

#[test]
fn orders_are_published() {
    let folder = tempfile::tempdir().unwrap();
    let (published, publishes) = mpsc::channel();
    let mailer = Arc::new(move |id| published.send(id).unwrap());
    let mut shop = Shop::open(&folder.path().join("shop.db"), mailer).unwrap();
    let mut placed = [shop.place("12.50").unwrap(), shop.place("1.00").unwrap()];
    let mut keys = [(); 2].map(|()| publishes.recv().unwrap());
    placed.sort_unstable();
    keys.sort_unstable();
    assert_eq!(keys, placed);
    assert_eq!(shop.close().unwrap().published, 2);
}

#[test]
fn the_program_exits_cleanly_on_a_signal() {
    let folder = tempfile::tempdir().unwrap();
    for signal in SIGNALS {
        let mut command = Command::new(env!("CARGO_BIN_EXE_posthaste-example-rusqlite"));
        let mut program = Program::start(command.arg(folder.path().join("shop.db")));
        program.write_line("12.50");
        program.wait_for_line("confirmed order");
        program.stop_with(signal);
    }
}
