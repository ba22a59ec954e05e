//! RabbitMQ's URI parameters, against a node that requires client certificates.

use posthaste_rabbitmq::RabbitOptions;
use posthaste_test_macros::needs;
use posthaste_test_support::Node;

use super::{BENCH, PASSWORD, certificates, rows, run_in};
use crate::support::bare_command;

const CASES: &str = "
    amqps://app:$PW@$HOST?$CLIENT&$TRUST&verify=verify_peer&fail_if_no_peer_cert=true | ok
    amqps://app:$PW@$HOST?$CLIENT&$TRUST&auth_mechanism=amqplain&heartbeat=0 | ok
    amqps://app:$PW@$HOST?$CLIENT&verify=verify_none                  | ok
    amqps://app:wrong@$HOST?$CLIENT&$TRUST&auth_mechanism=external    | ok
    amqps://app:wrong@$HOST?$CLIENT&$TRUST                            | login refused
    amqps://app:$PW@$HOST?$TRUST                                      | cannot connect
    amqps://app:$PW@$HOST?$CLIENT&cacertfile=$DIR/ca.crt              | TLS handshake failed
    amqps://app:$PW@$HOST?$CLIENT&$TRUST&cacertfile=$DIR/other-ca.crt | TLS handshake failed
    amqps://app:$PW@$HOST?depth=1                                     | depth
    amqp://app:$PW@$HOST?$CLIENT                                      | requires TLS
    amqp://app:$PW@$HOST?verify=verify_peer                           | requires TLS";

#[needs(own_rabbitmq)]
#[tokio::test(flavor = "multi_thread")]
async fn uri_parameters_and_client_certificates_work() {
    let (home, port) = (tempfile::tempdir().unwrap(), posthaste_testkit::reserve_port());
    certificates::create(home.path());
    let expand = |text: &str| {
        text.replace("$CLIENT", "certfile=$DIR/client.crt&keyfile=$DIR/client.key")
            .replace("$TRUST", "cacertfile=$DIR/ca.crt&server_name_indication=db.test")
            .replace("$HOST?", "$HOST/%2F?connection_timeout=60000&")
            .replace("$HOST", &format!("127.0.0.1:{port}"))
            .replace("$DIR", home.path().to_str().unwrap())
    };
    let config = [
        "listeners.ssl.1 = $HOST",
        "ssl_options.cacertfile = $DIR/ca.crt",
        "ssl_options.certfile = $DIR/other-name.crt",
        "ssl_options.keyfile = $DIR/other-name.key",
        "ssl_options.verify = verify_peer",
        "ssl_options.fail_if_no_peer_cert = true",
        "ssl_handshake_timeout = 60000",
        "ssl_cert_login_from = common_name",
        "auth_mechanisms.1 = PLAIN",
        "auth_mechanisms.2 = AMQPLAIN",
        "auth_mechanisms.3 = EXTERNAL\n",
    ];
    let node = Node::start(&expand(&config.join("\n"))).await;
    // One call, because each starts an Erlang VM.
    let setup = format!(
        r#"rabbit:await_startup(), {{ok, _, _}} = rabbit_plugins:ensure(begin
               File = rabbit_plugins:enabled_plugins_file(),
               ok = file:write_file(File, "[rabbitmq_auth_mechanism_ssl]."), File end),
           [begin
               ok = rabbit_auth_backend_internal:add_user(User, <<"{PASSWORD}">>, <<"test">>),
               ok = rabbit_auth_backend_internal:set_permissions(User, <<"/">>, <<".*">>, <<".*">>, <<".*">>, <<"test">>)
           end || User <- [<<"app">>, <<"certified">>]]."#
    );
    node.ctl(&["eval", &setup]).await;
    for [url, expected] in rows(CASES) {
        match async { RabbitOptions::from_url(&expand(&url))?.connect_bare().await }.await {
            Ok(_) => assert_eq!(expected, "ok", "{url}"),
            Err(error) => {
                let text = format!("{error:?}");
                assert!(
                    expected != "ok" && text.contains(&expected) && !text.contains("s3c?"),
                    "{url}: {text}"
                );
            }
        }
    }
    let url = expand(&format!("amqps://app:{PASSWORD}@$HOST?$CLIENT&$TRUST&channel_max=5&frame_max=8192"));
    let (connection, _socket) = RabbitOptions::from_url(&url).unwrap().connect_bare().await.unwrap();
    assert_eq!((connection.configuration().channel_max(), connection.configuration().frame_max()), (5, 8192));
    let bench = bare_command(&[&BENCH[..], &["--to", &url]].concat());
    run_in(home.path(), bench, "sqlite:bench.db", "").succeeded();
}
