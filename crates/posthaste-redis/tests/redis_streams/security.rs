//! Passwords, ACLs and TLS.

use posthaste::FailureClass::{Failed, Unavailable};
use posthaste::Publisher;
use posthaste_testkit::broker::{Broker, assert_fails, create_certificates, with_event_type, with_size};
use posthaste_testkit::{record, reserve_port};

use crate::server::{Server, publisher};

#[tokio::test]
async fn logins_and_acls_are_honoured() {
    let server = Server::start().await;
    server.run("ACL SETUSER relay on >p@ss/word ~thing.* +xadd");
    server.run("ACL SETUSER reader on >hunter2 ~* +xread");
    server.run("CONFIG SET requirepass hunter2");
    let login =
        |login: &str| publisher(&format!("redis://{login}{}?stream={{event_type}}", server.address()));
    for accepted in [":hunter2@", "hunter2@", "default:hunter2@", "relay:p%40ss%2Fword@", "relay:p@ss/word@"]
    {
        login(accepted).publish(with_size(1_100_000).into()).await.unwrap();
    }
    for (refused, text) in [("", "NOAUTH"), ("relay:hunter2@", "WRONGPASS"), ("reader:hunter2@", "NOPERM")] {
        let publisher = login(refused);
        let error = assert_fails(&publisher, record("r"), Unavailable, text).await;
        assert!(!format!("{error:?} {publisher:?}").contains("hunter2"));
    }
    assert_fails(&login("relay:p%40ss%2Fword@"), with_event_type("forbidden"), Failed, "NOPERM").await;
}

#[tokio::test]
async fn errors_do_not_echo_arguments() {
    let server = Server::new("--rename-command AUTH x --rename-command XADD y");
    server.process.start().await;
    for query in ["stream=hunter2", "stream=events&password=hunter2"] {
        let error =
            assert_fails(&publisher(&server.url(query)), record("r"), Unavailable, "unknown command").await;
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
}

#[tokio::test]
async fn tls_verifies_both_sides() {
    let port = reserve_port();
    let server = Server::new(&format!(
        "--tls-port {port} --tls-cert-file server.crt --tls-key-file server.key --tls-ca-cert-file ca.crt"
    ));
    create_certificates(server.process.directory());
    server.process.start().await;
    let directory = server.process.directory().display();
    let identity = format!("cert_file={directory}/client.crt&key_file={directory}/client.key");
    let connect = |host, ca, identity| {
        publisher(&format!("rediss://{host}:{port}?stream=events&ca_file={directory}/{ca}.crt&{identity}"))
    };
    connect("127.0.0.1", "ca", &*identity).publish(record("r").into()).await.unwrap();
    assert_fails(&connect("127.0.0.1", "other-ca", &identity), record("r"), Unavailable, "certificate").await;
    assert_fails(&connect("localhost", "ca", &identity), record("r"), Unavailable, "certificate").await;
    assert_fails(&connect("127.0.0.1", "ca", ""), record("r"), Unavailable, "cannot connect").await;
    assert_eq!(server.arrived().await.len(), 1);
}

#[tokio::test]
async fn a_certificate_for_another_name_needs_an_explicit_choice() {
    let port = reserve_port();
    let server = Server::new(&format!(
        "--tls-port {port} --tls-cert-file server.crt --tls-key-file server.key --tls-auth-clients no"
    ));
    create_certificates(server.process.directory());
    server.process.start().await;
    let connect = |query: &str| {
        let query = query.replace("DIR", &server.process.directory().to_string_lossy());
        publisher(&format!("rediss://localhost:{port}?stream=events&{query}"))
    };

    for query in ["cacertfile=DIR/ca.crt&server_name_indication=127.0.0.1", "verify=verify_none"] {
        connect(query).publish(record("r").into()).await.unwrap();
    }
    for (query, text) in [
        ("ca_file=DIR/ca.crt&verify=verify_peer", "set server_name_indication"),
        ("ca_file=DIR/ca.crt&server_name_indication=disable", "certificate"),
        ("ca_file=DIR/ca.crt&server_name_indication=other.test", "certificate"),
        ("ca_file=DIR/other-ca.crt&server_name_indication=127.0.0.1", "certificate"),
    ] {
        assert_fails(&connect(query), record("r"), Unavailable, text).await;
    }
    assert_eq!(server.arrived().await.len(), 2);
}
