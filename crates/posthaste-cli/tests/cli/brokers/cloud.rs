//! The binary with SQS, SNS and Pub/Sub.

use crate::support::Fixture;

#[cfg(all(feature = "pubsub", feature = "sqs"))]
mod credentials;

#[test]
fn config_check_needs_no_server_or_credentials_or_else_names_the_feature() {
    for (feature, is_built, url) in [
        ("sqs", cfg!(feature = "sqs"), "sqs://https://sqs.eu-west-1.amazonaws.com/123456789012/q.fifo"),
        ("sns", cfg!(feature = "sns"), "sns://arn:aws:sns:eu-west-1:123456789012:t"),
        ("pubsub", cfg!(feature = "pubsub"), "pubsub://projects/p/topics/orders?region=europe-west1"),
    ] {
        let check = |size| {
            Fixture::bare().run(&["config", "check", "--to", url, "--set", size, "--set", "batch_linger=0"])
        };
        if is_built {
            assert!(check("batch_size=5").succeeded().contains(url));
            check("batch_size=1001").failed_with(2, &["batch_size must be from 1 to"]);
        } else {
            check("batch_size=5").failed_with(2, &[&format!("--features {feature}")]);
        }
    }
}

#[cfg(feature = "pubsub")]
#[posthaste_test_macros::tier(cloud)]
#[test]
fn pubsub_needs_a_region_or_an_endpoint() {
    let check = |url| Fixture::bare().run(&["config", "check", "--to", url]);
    check("pubsub://p/orders").failed_with(2, &["region or endpoint is required"]);
    check("pubsub://p/orders?region=europe-west1").succeeded();
    check("pubsub://p/orders?endpoint=127.0.0.1:1").succeeded();
}

#[cfg(all(feature = "pubsub", feature = "sns", feature = "sqs"))]
mod emulator {
    use std::process::{Command, Stdio};

    use posthaste_test_macros::needs;
    use posthaste_testkit::broker::{Emulated, ForwardProxy, HttpStub, eventually};
    use serde_json::json;

    use crate::support::{Fixture, Running, numbered_lines, run};

    const PATIENT: [&str; 2] = ["--publish-timeout=100s", "--lease=5m"];

    /// A command that finds the emulator in the standard variables. It has no credentials, and no metadata server.
    fn command(fixture: &Fixture, emulated: &Emulated, arguments: &[&str]) -> Command {
        let mut command = fixture.command(arguments);
        command
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ENDPOINT_URL", format!("http://{}", emulated.address))
            .env("AWS_CONFIG_FILE", fixture.path("config"))
            .env("AWS_SHARED_CREDENTIALS_FILE", fixture.path("credentials"))
            .env("PUBSUB_EMULATOR_HOST", &emulated.address)
            .env("GOOGLE_APPLICATION_CREDENTIALS", fixture.path("credentials"));
        command
    }

    #[needs(emulators)]
    #[tokio::test]
    async fn each_service_receives_all_but_an_oversized_message_in_order() {
        for (service, suffix) in [("sqs", ".fifo"), ("sns", ".fifo"), ("pubsub", "")] {
            let (fixture, emulated) = (Fixture::new(), Emulated::create(service, suffix).await);
            let resource = if service == "sqs" { &emulated.name } else { &emulated.resource };
            let url = format!("{service}://{resource}?max_message_bytes=9000&default_content_type=a/b");
            let succeed = |arguments: &[&str]| {
                let mut command = command(&fixture, &emulated, &[arguments, &["--to", &url]].concat());
                command.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", "hunter2");
                command.env("RUST_LOG", "trace");
                let result = run(command, b"");
                assert!(result.code == 0 && !result.stderr.contains("hunter2"), "{result:?}");
            };
            fixture.enqueue_one(&["--event-type", "e", "--payload", &"hunter2".repeat(2000)]);
            fixture.enqueue(&numbered_lines(30, 3));
            fixture.enqueue_one(&["--event-type", "untyped", "--payload", "hunter2"]);
            succeed(&[&["doctor"][..], &PATIENT].concat());
            succeed(&[&["relay", "--drain", "--fail-fast"][..], &PATIENT].concat());
            let dead = fixture.list(&["--state", "dead"]);
            assert!(matches!(&dead[..], [dead] if dead.to_string().contains("too large")), "{dead:?}");
            let arrived = emulated.arrived().await;
            assert_eq!(arrived.len(), 31);
            assert!(arrived.iter().any(|arrival| arrival.content_type.as_deref() == Some("a/b")));
            for key in ["0", "1", "2"] {
                let of_key =
                    arrived.iter().filter(|it| it.key.as_ref().is_some_and(|it| it.aggregate_id() == key));
                assert!(of_key.map(|arrival| &arrival.payload).is_sorted());
            }
            succeed(&["bench", "drain", "--messages", "20", "--database-url", "sqlite:bench.db"]);
            assert!(emulated.arrived().await.len() >= 51);
        }
    }

    #[needs(emulators)]
    #[tokio::test]
    async fn a_fifo_queue_keeps_the_copy_for_each_destination() {
        for service in ["sqs", "sns"] {
            let emulated = Emulated::create(service, ".fifo").await;
            let resource = if service == "sqs" { &emulated.name } else { &emulated.resource };
            let fixture = Fixture::new();
            fixture.ok(&["migrate", "--add-branch=a,b"]);
            fixture.enqueue(&numbered_lines(5, 5));

            let [a, b] =
                ["a", "b"].map(|name| format!("--set=destinations.{name}.to={service}://{resource}"));
            let arguments = [&["relay", "--drain", "--route=*=a,b", &a, &b][..], &PATIENT].concat();
            let mut relay = command(&fixture, &emulated, &arguments);
            relay.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", "test");
            run(relay, b"").succeeded();
            assert_eq!(emulated.arrived().await.len(), 10, "{service}");
        }
    }

    #[needs(emulators)]
    #[tokio::test]
    async fn the_relay_warns_that_a_standard_queue_keeps_no_order() {
        for (suffix, warnings) in [("", 1), (".fifo", 0)] {
            let queue = Emulated::create("sqs", suffix).await;
            let fixture = Fixture::new();
            let mut relay =
                command(&fixture, &queue, &["relay", "--drain", "--to", &format!("sqs://{}", queue.name)]);
            relay.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", "test");
            let result = run(relay, b"");
            assert_eq!(result.stderr.matches("keeps no order").count(), warnings, "{result:?}");
        }
    }

    /// Starts a relay without credentials, and waits for its outage. Then writes them, and waits for the delivery.
    async fn recovers_with(credentials: &str, emulated: &Emulated, url: &str, reason: &str) {
        let fixture = Fixture::new();
        let id = fixture.enqueue_one(&["--event-type", "e", "--payload", "p"]);
        let relay =
            |flag| command(&fixture, emulated, &[&["relay", flag, "--to", url][..], &PATIENT].concat());
        run(relay("--fail-fast"), b"").failed_with(1, &[reason]);
        let mut running = Running::new(
            relay("--max-attempts=1").arg("--grace-period=0s").stderr(Stdio::piped()).spawn().unwrap(),
        );
        running.wait_for_log(reason);
        fixture.file("credentials", credentials);
        eventually(|| async {
            Some(fixture.show(&id)).filter(|it| it["state"] == "processed").ok_or("pending")
        })
        .await;
        assert_eq!(emulated.received().await[0].raw["x-outbox-attempt"], "1");
    }

    #[needs(emulators)]
    #[tokio::test(flavor = "multi_thread")]
    async fn missing_aws_credentials_are_an_outage_until_they_are_written() {
        let queue = Emulated::create("sqs", "").await;
        let credentials = "[default]\naws_access_key_id = test\naws_secret_access_key = test\n";
        recovers_with(
            credentials,
            &queue,
            &format!("sqs://{}", queue.resource),
            "cannot load AWS credentials",
        )
        .await;
    }

    #[needs(emulators)]
    #[tokio::test(flavor = "multi_thread")]
    async fn missing_google_credentials_are_an_outage_until_they_are_written() {
        let token =
            json!({ "access_token": "t0ken", "token_type": "Bearer", "expires_in": 3600 }).to_string();
        let tokens = HttpStub::start(move |_| (200, token.clone())).await;
        let topic = Emulated::create("pubsub", "").await;
        let url = format!("pubsub://{}?authenticate=true", topic.resource);
        recovers_with(&user_credentials(&tokens), &topic, &url, "cannot load Google credentials").await;
        assert_eq!(tokens.requests().len(), 1);
    }

    #[needs(emulators)]
    #[tokio::test(flavor = "multi_thread")]
    async fn a_google_token_is_sent_and_a_refusal_to_issue_one_is_not_quoted() {
        let (fixture, topic) = (Fixture::new(), Emulated::create("pubsub", "").await);
        for (status, expected) in [(200, "HTTP 401"), (400, "cannot get a Google access token")] {
            let stub = HttpStub::start(move |request| {
                let token = json!({ "access_token": "hunter2", "token_type": "Bearer", "expires_in": 3600 });
                (if request.starts_with("POST /token") { status } else { 401 }, token.to_string())
            })
            .await;
            fixture.file("credentials", user_credentials(&stub));
            let url = format!("pubsub://p/orders?authenticate=true&endpoint={}", stub.address);
            let result =
                run(command(&fixture, &topic, &[&["doctor", "--to", &url][..], &PATIENT].concat()), b"");
            assert!(
                result.stdout.contains(expected) && !format!("{result:?}").contains("hunter2"),
                "{result:?}"
            );
            assert_eq!(stub.requests().concat().contains("authorization: Bearer hunter2"), status == 200);
        }
    }

    #[needs(emulators)]
    #[tokio::test]
    async fn a_wrong_aws_environment_is_named_and_the_output_of_a_credential_process_is_not_logged() {
        let (fixture, queue) = (Fixture::new(), Emulated::create("sqs", "").await);
        fixture.file("credentials", "[default]\naws_access_key_id = test\naws_secret_access_key = test\n");
        fixture.file("config", "[profile failing]\ncredential_process = echo hunter2 >&2; exit 1\n");
        for (name, value, expected) in [
            ("AWS_REGION", "", "no AWS region"),
            ("AWS_ENDPOINT_URL", &*queue.address, "needs a scheme"),
            ("AWS_PROFILE", "failing", "their provider failed"),
        ] {
            let arguments = [&["relay", "--fail-fast", "--drain", "--to", "sqs://q"][..], &PATIENT].concat();
            let mut relay = command(&fixture, &queue, &arguments);
            relay.env(name, value);
            assert!(!run(relay, b"").failed_with(1, &[expected]).stderr.contains("hunter2"));
        }
    }

    #[needs(emulators)]
    #[tokio::test(flavor = "multi_thread")]
    async fn each_service_is_reached_through_a_proxy_that_is_named_when_it_fails() {
        for service in ["sqs", "sns", "pubsub"] {
            let (fixture, emulated) = (Fixture::new(), Emulated::create(service, "").await);
            let proxy = ForwardProxy::start().await;
            let (address, name) = (emulated.address.replace("127.0.0.1", "cloud.invalid"), proxy.address);
            let resource = if service == "sqs" { &emulated.name } else { &emulated.resource };
            let rest = if service == "pubsub" {
                "authenticate=false"
            } else {
                "access_key_id=test&secret_access_key=test"
            };
            let execute = |arguments: &[&str], scheme: &str| {
                let url = format!(
                    "{service}://{resource}?endpoint={scheme}://{address}&{rest}&proxy={}",
                    proxy.url()
                );
                let mut command = command(&fixture, &emulated, &[arguments, &PATIENT].concat());
                command.env("POSTHASTE_TO", url);
                let result = run(command, b"");
                assert!(!format!("{result:?}").contains("s3cret"), "{result:?}");
                result
            };
            execute(&["config", "check"], "http").succeeded();
            for (scheme, status, cause) in [
                ("http", 407, "HTTP 407 Proxy Authentication Required"),
                ("http", 502, "HTTP 502 Bad Gateway"),
                ("https", 403, "CONNECT was refused"),
            ] {
                proxy.refuse(Some(status));
                execute(&["relay", "--fail-fast"], scheme)
                    .failed_with(1, &[&format!("{cause} (through proxy {name})")]);
            }
            assert_eq!(proxy.requests().last(), Some(&format!("CONNECT {address}")));
            proxy.refuse(None);
            fixture.enqueue(&numbered_lines(5, 5));
            execute(&["relay", "--drain", "--fail-fast"], "http").succeeded();
            assert_eq!(emulated.arrived().await.len(), 5);
        }
    }

    #[needs(emulators)]
    #[tokio::test(flavor = "multi_thread")]
    async fn sts_is_reached_through_the_proxy_and_container_credentials_directly() {
        let (fixture, queue) = (Fixture::new(), Emulated::create("sqs", "").await);
        let credentials = json!({
            "AccessKeyId": "test", "SecretAccessKey": "test", "Token": "t",
            "Expiration": "2999-01-01T00:00:00Z",
        });
        let metadata = HttpStub::start(move |_| (200, credentials.to_string())).await;
        let proxy = ForwardProxy::start().await;
        let start = |variables: &[(&str, &str)]| {
            let arguments = [
                "relay",
                "--fail-fast",
                "--drain",
                "--set=proxy=env",
                "--to",
                &format!("sqs://{}", queue.name),
            ];
            let mut relay = command(&fixture, &queue, &[&arguments[..], &PATIENT].concat());
            relay
                .env("HTTP_PROXY", proxy.url())
                .env("HTTPS_PROXY", proxy.url())
                .envs(variables.iter().copied());
            run(relay, b"")
        };
        start(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("http://{}/role", metadata.address))])
            .succeeded();
        let requests = proxy.requests();
        assert!(
            !requests.is_empty() && requests.iter().all(|it| it.contains(&queue.address)),
            "{requests:?}"
        );
        proxy.refuse(Some(407));
        let variables = [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", &*fixture.file("token", "t")),
            ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/relay"),
            ("AWS_ENDPOINT_URL", "https://sts.invalid"),
        ];
        start(&variables).failed_with(1, &["cannot load AWS credentials: CONNECT was refused: HTTP 407"]);
        assert_eq!(proxy.requests().last().unwrap(), "CONNECT sts.invalid:443");
    }

    fn user_credentials(tokens: &HttpStub) -> String {
        let uri = format!("http://{}/token", tokens.address);
        json!({ "type": "authorized_user", "client_id": "i", "client_secret": "s", "refresh_token": "r", "token_uri": uri })
            .to_string()
    }
}
