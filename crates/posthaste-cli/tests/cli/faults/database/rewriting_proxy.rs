//! A proxy that changes the queries of MySQL clients, to imitate other engines.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use crate::support::Fixture;

const COM_QUERY: u8 = 3;

/// Starts a proxy that replaces `from` with `to` in each query. Returns the URL of the fixture's database through it.
pub(super) fn start(fixture: &Fixture, from: &'static str, to: &'static str) -> String {
    let options = mysql_async::Opts::from_url(&fixture.url()).unwrap();
    let address = format!("{}:{}", options.ip_or_hostname(), options.tcp_port());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = fixture.url().replace(&address, &listener.local_addr().unwrap().to_string());

    thread::spawn(move || {
        for client in listener.incoming() {
            let client = client.unwrap();
            let server = TcpStream::connect(&address).unwrap();
            thread::spawn(move || serve(&client, &server, from, to));
        }
    });
    url + "?ssl-mode=DISABLED"
}

fn serve(client: &TcpStream, server: &TcpStream, from: &str, to: &str) {
    client.set_nodelay(true).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = io::copy(&mut &*server, &mut &*client);
            let _ = client.shutdown(Shutdown::Both);
        });
        while forward_packet(client, server, from, to).is_ok() {}
        let _ = server.shutdown(Shutdown::Both);
    });
}

fn forward_packet(mut client: &TcpStream, mut server: &TcpStream, from: &str, to: &str) -> io::Result<()> {
    let mut header = [0; 4];
    client.read_exact(&mut header)?;
    let [low, middle, high, number] = header;
    let mut body = vec![0; u32::from_le_bytes([low, middle, high, 0]) as usize];
    client.read_exact(&mut body)?;

    if number == 0 && body.first() == Some(&COM_QUERY) {
        body = String::from_utf8(body).unwrap().replace(from, to).into_bytes();
    }
    server.write_all(&[&body.len().to_le_bytes()[..3], &[number], &body].concat())
}
