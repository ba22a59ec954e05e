//! Database URL files and password commands.

use std::collections::BTreeSet;
use std::process::Stdio;

use posthaste_test_macros::needs;
use posthaste_testkit::{FaultProxy, reserve_port};

use super::BENCH;
use crate::support::{Engine, Fixture, HttpRelay, PASSWORD, Running, bare_command, run, run_at};

/// The URL of a user who may do everything.
fn user_url(fixture: &Fixture) -> String {
    let url = fixture.mysql().user("SELECT");
    fixture.mysql().sql("GRANT ALL ON *.* TO {}@'%'");
    url
}

#[needs(mariadb)]
#[test]
fn mysql_commands_get_their_password_from_the_command() {
    let fixture = Fixture::on(Engine::MariaDb);
    let url = user_url(&fixture).replace(&format!(":{PASSWORD}"), "");
    let with = |script: &str, arguments: &[&str], input: &str| {
        let mut command = bare_command(arguments);
        command.env("POSTHASTE_DATABASE_URL", &url).env("POSTHASTE_DATABASE_PASSWORD_COMMAND", script);
        let result = run(command, input.as_bytes());
        assert!(!format!("{}{}", result.stdout, result.stderr).contains(PASSWORD), "{result:?}");
        result
    };
    let script = format!("[ $POSTHASTE_LOGIN_PORT -gt 0 ] && echo {PASSWORD}; echo; echo {PASSWORD} >&2");
    with(&script, &["migrate"], "").succeeded();
    with(&script, &["enqueue", "--ndjson", "-"], r#"{"event_type":"sent","payload":{}}"#).succeeded();
    assert!(with(&script, &["relay", "--drain", "--to", "stdout"], "").succeeded().contains("sent"));
    with(&script, &BENCH, "").succeeded();
    with(&format!("{script}; exit 7"), &["status"], "")
        .failed_with(1, &["password command", "exit status: 7", "to see the cause", "POSTHASTE_LOGIN_HOST"]);
    run_at(&format!("{url}?password_command=true"), &["status"]).failed_with(2, &["unknown parameter"]);
}

#[needs(postgres)]
#[test]
fn the_password_command_is_told_each_server_and_user() {
    let fixture = Fixture::on(Engine::Postgres);
    let url = fixture.schema().database_url();
    let direct = url.rsplit('@').next().unwrap().split('/').next().unwrap().to_owned();
    let (proxy, closed) = (FaultProxy::start(direct.clone()), format!("127.0.0.1:{}", reserve_port()));
    let listen = url.replace(&direct, &format!("{closed},{}", proxy.address()));
    let script = r#"echo "$POSTHASTE_LOGIN_USER@$POSTHASTE_LOGIN_HOST:$POSTHASTE_LOGIN_PORT" >> logins; printf '\npw\n\n'"#;
    let relay = HttpRelay::start(&fixture, &["--listen-url", &listen, "--database-password-command", script]);
    relay.until_metric("posthaste_listening", 1.0);
    let user = url.split("://").nth(1).unwrap().split([':', '@']).next().unwrap();
    let logins = std::fs::read_to_string(fixture.path("logins")).unwrap();
    let expected = [direct, closed, proxy.address().to_string()].map(|server| format!("{user}@{server}"));
    assert_eq!(logins.lines().map(str::to_owned).collect::<BTreeSet<_>>(), expected.into());
}

#[test]
fn password_command_is_refused_for_sqlite() {
    let result = Fixture::new().run(&["status", "--database-password-command", "true"]);
    result.failed_with(2, &["--database-password-command is for PostgreSQL and MySQL"]);
}

#[needs(mariadb)]
#[test]
fn mysql_relay_follows_its_url_file_at_startup_and_after_a_refused_login() {
    let fixture = Fixture::on(Engine::MariaDb);
    let url = user_url(&fixture);
    let file = fixture.file("url", "mysql://nobody@127.0.0.1:1/none");
    let mut command = bare_command(&["relay", "--to", "stdout", "--database-url-file", &file]);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut relay = Running::new(command.spawn().unwrap());
    relay.wait_for_log("trying again");
    fixture.file("url", &url);
    fixture.enqueue(r#"{"event_type":"first","payload":{}}"#);
    assert!(relay.line().contains("first"));
    fixture.wait_for_status("the message is settled", |status| status["ready"] == 0);

    fixture.mysql().sql("ALTER USER {}@'%' IDENTIFIED BY 'rotated'");
    fixture.mysql().sql("KILL CONNECTION USER {}");
    relay.wait_for_log("refused the user");
    fixture.enqueue(r#"{"event_type":"second","payload":{}}"#);
    fixture.file("url", url.replace(PASSWORD, "rotated"));
    assert!(relay.line().contains("second"));
    relay.signal("TERM");
    assert_eq!(relay.end().0, Some(0));
}
