//! A running dashboard.

use std::io::{Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::{Fixture, Running, until_some};

pub(crate) struct Ui {
    pub(crate) process: Running,
    pub(crate) address: String,
}

impl Ui {
    pub(crate) fn start(fixture: &Fixture, options: &[&str]) -> Self {
        let defaults = ["ui", "--listen", "0", "--time-limit", "2m", "--log-format", "json"];
        let refresh: &[&str] = if options.contains(&"--refresh") { &[] } else { &["--refresh", "100ms"] };
        let access: &[&str] = if options.contains(&"--password-file") { &[] } else { &["--no-password"] };
        Self::new(fixture.start(&[&defaults, refresh, access, options].concat()))
    }

    pub(crate) fn new(mut process: Running) -> Self {
        let address = process.line().split('/').nth(2).unwrap().to_owned();
        Self { process, address }
    }

    pub(crate) fn send(&self, request: &str, credentials: &str) -> String {
        let request = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nAuthorization: Basic {}\r\n\
             Connection: close\r\n\r\n",
            STANDARD.encode(credentials)
        );
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    pub(crate) fn status(&self, request: &str, credentials: &str) -> String {
        self.send(request, credentials).split(' ').nth(1).unwrap().to_owned()
    }

    pub(crate) fn wait_for(&self, path: &str, wanted: impl Fn(&str) -> bool) {
        until_some(path, || wanted(&self.send(&format!("GET {path}"), "")).then_some(()));
    }
}
