//! A database that holds connections while it starts, as one does that has scaled to zero.

use std::time::Duration;

use posthaste_test_macros::matrix;
use posthaste_testkit::{Fault, FaultProxy};

use crate::support::{Fixture, numbered_lines, run_at};

#[matrix(postgres, mysql, slow(mariadb))]
fn the_error_names_connect_timeout_and_raising_it_helps(db: &Fixture) {
    db.enqueue(&numbered_lines(3, 3));
    let direct = db.url();
    let server = direct.split(['@', '/']).find(|part| part.starts_with("127.0.0.1:")).unwrap();
    let proxy = FaultProxy::start(server);
    let url = |seconds: u32| {
        let separator = if direct.contains('?') { '&' } else { '?' };
        format!(
            "{}{separator}connect_timeout={seconds}",
            direct.replace(server, &proxy.address().to_string())
        )
    };
    let commands = [&["migrate"][..], &["relay", "--drain", "--to", "null"], &["status"], &["doctor"]];

    proxy.set(Fault::Blackhole);
    for command in commands {
        let result = run_at(&url(1), command);
        let output = format!("{}{}", result.stdout, result.stderr);
        assert!(result.code == 1 && output.contains("connect_timeout"), "{command:?}: {result:?}");
        assert!(output.contains("check that the database is available"), "{command:?}: {result:?}");
    }

    let patient = url(120);
    std::thread::scope(|scope| {
        let running = commands.map(|command| scope.spawn(|| run_at(&patient, command)));
        #[expect(
            clippy::disallowed_methods,
            reason = "the wait must exceed the lease and every default timeout"
        )]
        std::thread::sleep(Duration::from_secs(15));
        proxy.heal();
        for command in running {
            command.join().unwrap().succeeded();
        }
    });
    assert_eq!(db.status()["ready"], 0);
}
