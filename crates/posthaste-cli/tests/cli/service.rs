//! Notifications to the service manager.

use std::os::unix::net::UnixDatagram;

use crate::support::{Fixture, Running};

#[test]
fn the_service_manager_is_notified_of_readiness_liveness_and_shutdown() {
    let fixture = Fixture::new();
    let socket = UnixDatagram::bind(fixture.path("notify")).unwrap();
    socket.set_read_timeout(Some(std::time::Duration::from_secs(55))).unwrap();
    let mut command = fixture.command(&["relay", "--to", "null"]);
    command.env("NOTIFY_SOCKET", fixture.path("notify")).env("WATCHDOG_USEC", "100000");
    command.stdin(std::process::Stdio::null()).stdout(std::process::Stdio::piped());
    let relay = Running::new(command.stderr(std::process::Stdio::piped()).spawn().unwrap());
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
