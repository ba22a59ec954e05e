//! A schema or database for each tenant, on a real server.

use super::names;
use crate::support::{Engine, Fixture, RunResult};

/// Schemas or MySQL databases whose names start with that of the fixture's.
pub(super) struct Tenants {
    pub(super) fixture: Fixture,
    pub(super) is_postgres: bool,
    pub(super) prefix: String,
    created: Vec<String>,
}

impl Tenants {
    pub(super) fn on(engine: Engine) -> Self {
        let fixture = Fixture::bare_on(engine);
        let is_postgres = engine == Engine::Postgres;
        let prefix = if is_postgres { &fixture.schema().name } else { &fixture.mysql().name }.clone();
        Self { fixture, is_postgres, prefix, created: Vec::new() }
    }

    pub(super) fn sql(&self, sql: &str) {
        if self.is_postgres {
            self.fixture.schema().sql(sql)
        } else {
            self.fixture.mysql().sql(sql)
        };
    }

    pub(super) fn create(&mut self, suffixes: &[&str]) {
        let quote = if self.is_postgres { "\"" } else { "`" };
        for suffix in suffixes {
            let name = format!("{quote}{{}}{}{quote}", suffix.replace(quote, &quote.repeat(2)));
            self.sql(&format!("CREATE SCHEMA {name}"));
            self.created.push(name);
        }
    }

    /// Creates tenants that have an outbox.
    pub(super) fn migrate(&mut self, suffixes: &[&str]) {
        self.create(suffixes);
        suffixes.iter().for_each(|suffix| _ = self.one(suffix, "migrate").succeeded());
    }

    pub(super) fn drop_schema(&self, suffix: &str) {
        self.sql(&format!("DROP SCHEMA {{}}{suffix}{}", if self.is_postgres { " CASCADE" } else { "" }));
    }

    pub(super) fn name(&self, suffix: &str) -> String {
        format!("{}{suffix}.outbox", self.prefix)
    }

    pub(super) fn pattern(&self) -> String {
        format!("--outboxes={}", self.name("_*"))
    }

    /// Runs a command line on one tenant.
    pub(super) fn one(&self, suffix: &str, line: &str) -> RunResult {
        self.run(&[&line.split(' ').collect::<Vec<_>>()[..], &["--table", &self.name(suffix)]].concat())
    }

    /// Runs a command line with the pattern of all tenants.
    pub(super) fn all(&self, line: &str) -> RunResult {
        self.run(&[&line.split(' ').collect::<Vec<_>>()[..], &[&self.pattern()]].concat())
    }

    /// Runs a command with `{}` replaced by the prefix.
    pub(super) fn run(&self, arguments: &[&str]) -> RunResult {
        let arguments: Vec<_> =
            arguments.iter().map(|argument| argument.replace("{}", &self.prefix)).collect();
        self.fixture.run(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// The sorted names of the outboxes that `status` shows, with `{}` for the prefix.
    pub(super) fn matching(&self, arguments: &[&str]) -> Vec<String> {
        let mut names = names(&self.run(&[&["status", "--json"], arguments].concat()));
        names.sort();
        names.iter().map(|name| name.replace(&self.prefix, "{}")).collect()
    }
}

impl Drop for Tenants {
    fn drop(&mut self) {
        for name in &self.created {
            self.sql(&format!(
                "DROP SCHEMA IF EXISTS {name}{}",
                if self.is_postgres { " CASCADE" } else { "" }
            ));
        }
    }
}
