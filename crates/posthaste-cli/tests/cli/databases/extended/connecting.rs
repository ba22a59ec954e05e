//! Connection strings and TLS, against private servers and compared with their own clients.

mod certificates;
mod credentials;
mod mysql;
mod pasted;
mod postgres;
mod rabbitmq;

use std::process::Command;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};

use crate::support::{RunResult, bare_command, run};

/// A password that contains URL delimiters.
const PASSWORD: &str = "s3c?r=t@x/y#z";
const ENCODED_PASSWORD: &str = "s3c%3Fr%3Dt%40x%2Fy%23z";
const BENCH: [&str; 9] =
    ["bench", "drain", "--messages", "20", "--warm-up", "2", "--repeats", "1", "--quiet"];

/// The rows of a table with `|` between its columns. `$PW` is the password, and `$ENCODED` the same for a URL.
fn rows<const N: usize>(table: &str) -> impl Iterator<Item = [String; N]> {
    table.trim().lines().map(|line| {
        let line = line.replace("$PW", PASSWORD).replace("$ENCODED", ENCODED_PASSWORD);
        line.split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>().try_into().unwrap()
    })
}

/// `expected` is `ok` or a part of the error.
fn assert_outcome(result: &RunResult, expected: &str, case: &str) {
    assert_eq!(result.code == 0, expected == "ok", "{case}: {result:?}");
    assert!(expected == "ok" || result.stderr.contains(expected), "{case}: no {expected:?} in {result:?}");
    for piece in ["s3c?", "s3c%", "y#z", "panicked"] {
        assert!(!result.stderr.contains(piece) && !result.stdout.contains(piece), "{case}: {result:?}");
    }
}

/// Runs a command in `home`, with no other settings than `variables` (`A=1 B=2`).
fn run_in(home: &std::path::Path, mut command: Command, url: &str, variables: &str) -> RunResult {
    command.env_clear().current_dir(home).env("HOME", home).env("PATH", std::env::var_os("PATH").unwrap());
    command.env("POSTHASTE_DATABASE_URL", url).env("PGCONNECT_TIMEOUT", "60");
    command.envs(variables.split_whitespace().map(|pair| pair.split_once('=').unwrap()));
    run(command, b"")
}

/// The port of a proxy for one connection, which it delays for longer than a store's default timeouts.
async fn delayed(port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        tokio::time::sleep(Duration::from_millis(5500)).await;
        let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    });
    address.port()
}

#[test]
fn config_check_validates_urls_and_hides_their_passwords() {
    let home = tempfile::tempdir().unwrap();
    let cases = "
        oracle://u:$PW@h/d                                  | sqlite:outbox.db, postgres://user@host/database
        jdbc:oracle:thin:u/$PW@h                            | unknown JDBC scheme
        u:$PW@tcp(h:1)/d?parseTime=true                     | ok
        host=h password='a $PW'                             | ok
        jdbc:postgresql://h:1/d?user=u&password=$PW         | ok
        postgres://u:$PW@h/d?colour=red                     | unknown parameter \"colour\"
        postgres://u:$PW@h/d?gssencmode=require             | gssencmode
        postgres://u:$PW@h/d?require_auth=md5               | require_auth
        postgres://u:$PW@h/d?requirepeer=postgres           | requirepeer
        postgres://u:$PW@h/d?sslrootcert=system&sslmode=allow | needs sslmode=verify-full
        postgres://u:$PW@h/d?sslrootcert=large.pem          | larger than 4 MiB
        mysql://u:$PW@h/d?colour=red                        | unknown parameter \"colour\"
        mysql://u:$PW@h/d?trustCertificateKeyStoreUrl=x     | never ignored
        mysql://u:$PW@h/d?allowCleartextPasswords=true      | ssl-mode=REQUIRED
        mysql://u:$PW@h,i/d                                 | several hosts
        u:$PW@tcp(h:1)/d?tls=custom                         | tls has an unsupported value";
    std::fs::write(home.path().join("large.pem"), vec![b' '; 5 << 20]).unwrap();
    for [url, expected] in rows(cases) {
        assert_outcome(&run_in(home.path(), bare_command(&["config", "check"]), &url, ""), &expected, &url);
    }
}
