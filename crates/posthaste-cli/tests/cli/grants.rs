//! The printed grants of each role, and the grants that a new branch inherits.

mod inbox;
mod inherited;
mod on_call;
mod other_outboxes;
mod printed;

use std::cell::RefCell;

use crate::adopt::client::{Db, Engine};
use crate::server::url_with;
use crate::support::{RunResult, run_at};

macro_rules! on_every_server {
    ($($file:ident::$test:ident,)*) => {
        on_every_server!(@one postgres Postgres $($file::$test)*);
        on_every_server!(@one mysql MySql $($file::$test)*);
        on_every_server!(@one mariadb MariaDb $($file::$test)*);
    };
    (@one $module:ident $engine:ident $($file:ident::$test:ident)*) => {
        mod $module {
            use super::*;
            $(#[test] fn $test() { $file::$test(&Site::new(Engine::$engine)); })*
        }
    };
}

on_every_server! {
    printed::every_role_works_with_its_printed_grants,
    on_call::doctor_passes_as_every_role_but_an_incomplete_relay,
    on_call::repairs_are_recorded_once_the_operator_has_the_grant,
    printed::unusual_names_are_quoted,
    printed::one_script_covers_many_outboxes,
    inherited::a_new_branch_gets_what_would_be_printed,
    inbox::an_inbox_without_an_outbox_is_checked_and_cleaned,
    inbox::beside_an_outbox_only_the_option_cleans_the_inbox,
    other_outboxes::only_readable_outboxes_without_a_relay_are_named,
}

/// Every role but the migrator.
const ROLES: [&str; 7] = ["producer", "relay", "consumer", "viewer", "operator", "cleaner", "partitioner"];

/// An empty schema, and the users that a test creates.
struct Site {
    db: Db,
    schema: String,
    users: RefCell<Vec<String>>,
}

impl Site {
    fn new(engine: Engine) -> Self {
        let db = Db::bare(engine);
        let schema = if db.is_mysql() { &db.fixture.mysql().name } else { &db.fixture.schema().name }.clone();
        Self { db, schema, users: RefCell::default() }
    }

    /// A user's name, made unique on the server.
    fn name(&self, user: &str) -> String {
        format!("{user}_{}", &self.schema[self.schema.len() - 10..])
    }

    fn create_user(&self, user: &str) -> String {
        let name = self.name(user);
        let quoted = format!("\"{}\"", name.replace('"', "\"\""));
        self.db.sql(&format!("CREATE USER {quoted}"));
        self.users.borrow_mut().push(quoted);
        name
    }

    /// Creates a user for each role, and gives it the printed grants.
    fn create_roles(&self, roles: &[&str]) {
        for role in roles {
            self.create_user(role);
        }
        self.grant(roles);
    }

    fn grant(&self, roles: &[&str]) {
        let flags: Vec<_> = roles.iter().map(|role| format!("--grant {role}={}", self.name(role))).collect();
        self.apply(&self.ok(&format!("migrate --print {}", flags.join(" "))));
    }

    fn apply(&self, script: &str) {
        let mut client = self.db.connect();
        for statement in script.lines() {
            assert!(statement.starts_with("GRANT "), "{script}");
            client.execute(statement);
        }
    }

    fn url(&self, user: &str) -> String {
        if self.db.is_mysql() {
            format!("mysql://{}@{}", self.name(user), self.db.fixture.url().rsplit_once('@').unwrap().1)
        } else {
            format!("{}?schema={}", url_with(&self.name(user), None, None), self.schema)
        }
    }

    /// Runs a command as the administrator.
    fn ok(&self, line: &str) -> String {
        self.db.run(line).succeeded()
    }

    fn run_as(&self, user: &str, line: &str) -> RunResult {
        run_at(&self.url(user), &line.split(' ').collect::<Vec<_>>())
    }

    fn may(&self, user: &str, sql: &str) -> bool {
        let result = self.db.connect_to(&self.url(user)).try_run(sql, false);
        result.inspect_err(|error| assert!(format!("{error:?}").contains("denied"), "{error:?}")).is_ok()
    }

    /// Enqueues a message as the producer, and publishes it to `a` and `b` as the relay.
    fn deliver(&self, event_type: &str) {
        let routes =
            "[destinations.a]\nto = 'stdout'\n[destinations.b]\nto = 'null'\n[[routes]]\nto = ['a', 'b']";
        let config = self.db.fixture.file("relay.toml", routes);
        self.run_as("producer", &format!("enqueue --event-type {event_type} --payload 1")).succeeded();
        let published = run_at(&self.url("relay"), &["relay", "--drain", "--config", &config]).succeeded();
        assert_eq!(published.lines().count(), 1, "{published}");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let mut client = self.db.connect();
        for user in self.users.take() {
            let owned =
                if self.db.is_mysql() { String::new() } else { format!("DROP OWNED BY {user} CASCADE; ") };
            if let Err(error) = client.try_run(&format!("{owned}DROP USER IF EXISTS {user}"), false) {
                eprintln!("the user of a test could not be dropped: {error}");
            }
        }
    }
}
