//! Protection against races with other processes and with the calendar.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::time::{Duration, UNIX_EPOCH};

use posthaste::{Clock, SystemClock};

/// Reserves a loopback TCP port and the one after it until this process ends, for a server that a test starts.
///
/// The ports are below the ephemeral range, so no outgoing connection takes them while the server is down.
///
/// # Panics
/// If no port from 20000 to 29999 is free.
pub fn reserve_port() -> u16 {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let candidates = (20_000..30_000).step_by(2);
    let count = candidates.len();
    // The offset avoids the ports of a test that has just ended, whose server may still be shutting down.
    for port in candidates.cycle().skip(std::process::id() as usize % count).take(count) {
        // The UDP port of the same number serves as a lock between test processes.
        if let Ok(lock) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))
            && is_free(port)
            && is_free(port + 1)
        {
            std::mem::forget(lock);
            return port;
        }
    }
    panic!("no port from 20000 to 29999 is free");
}

/// Blocks during the last minute of a UTC day, so that the date does not change under a test that counts partitions.
pub fn avoid_midnight() {
    const DAY: u64 = 86_400;
    while SystemClock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() % DAY >= DAY - 60 {
        std::thread::park_timeout(Duration::from_secs(1));
    }
}
