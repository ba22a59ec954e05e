//! Notifications to the service manager.

use std::os::unix::net::UnixDatagram;
use std::process::Stdio;

use crate::support::{Fixture, HttpRelay, Running, families};

#[test]
fn the_service_manager_is_notified_of_readiness_liveness_and_shutdown() {
    let fixture = Fixture::new();
    let socket = UnixDatagram::bind(fixture.path("notify")).unwrap();
    socket.set_read_timeout(Some(std::time::Duration::from_secs(55))).unwrap();
    let mut command = fixture.command(&["relay", "--to", "null"]);
    command.env("NOTIFY_SOCKET", fixture.path("notify")).env("WATCHDOG_USEC", "100000");
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let relay = Running::new(command.stderr(Stdio::piped()).spawn().unwrap());
    let next = || {
        let mut buffer = [0; 1024];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8(buffer[..length].to_vec()).unwrap()
    };
    assert_eq!(next(), "READY=1\n");
    let until = |accept: &str| while next() != accept {};
    until("STATUS=running\n");
    until("WATCHDOG=1\n");
    until("WATCHDOG=1\n");
    relay.signal("TERM");
    until("STOPPING=1\nSTATUS=stopping\n");
    // Once the queue of an unread socket is full, a notification blocks.
    drop(socket);
    assert_eq!(relay.end().0, Some(0));
}

/// The service manager's queue is full, which stops the relay at the point where it reports that it has started.
#[test]
fn all_metric_families_exist_when_the_service_manager_is_notified() {
    let fixture = Fixture::new();
    let named = fixture.file("named.toml", "[outboxes.orders]\ntable = \"outbox\"\n");
    for (number, options) in [&[][..], &["--config", &named]].into_iter().enumerate() {
        let path = fixture.path(&format!("notify{number}"));
        let socket = UnixDatagram::bind(&path).unwrap();
        let send = || {
            let sender = UnixDatagram::unbound().unwrap();
            sender.set_nonblocking(true).unwrap();
            sender.send_to(b"", &path)
        };
        while send().is_ok() {}
        let mut command = fixture.command(&["relay", "--to", "null", "--http", "127.0.0.1:0"]);
        command.args(options).env("NOTIFY_SOCKET", &path);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let relay = HttpRelay::new(Running::new(command.spawn().unwrap()));
        let at_startup = families(&relay.get("/metrics").1);
        drop(socket);
        relay.until_ready();
        assert_eq!(at_startup, families(&relay.get("/metrics").1), "{options:?}");
    }
}
