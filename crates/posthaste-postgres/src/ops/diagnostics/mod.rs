//! Health checks for PostgreSQL.

use std::time::Duration;

use async_trait::async_trait;
use posthaste::dialect::checks::{self, Encryption, Schema, or_incomplete};
use posthaste::dialect::quote;
use posthaste::{Diagnose, DiagnoseOptions, Error, ErrorKind, Finding};
use posthaste_connect::Verification;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::direct::is_direct_to_primary;
use crate::connection::hosts::Server;
use crate::connection::session::{Params, Purpose, no_row};
use crate::connection::ssl::SslMode;
use crate::error::Failure;
use crate::store::handle::{Inner, PostgresStore};
use crate::table::value::duration;

const OPERATION: &str = "checking the database";
/// The suffix of each table, and the privileges that a relay needs on it.
const TABLES: [(&str, &[&str]); 8] = [
    ("", &["SELECT", "UPDATE", "DELETE"]),
    ("lane", &["SELECT", "INSERT", "UPDATE"]),
    ("destination", &["SELECT", "INSERT", "UPDATE"]),
    ("wake", &["SELECT", "UPDATE"]),
    ("relay", &["SELECT", "INSERT", "UPDATE", "DELETE"]),
    ("key", &["SELECT", "UPDATE", "DELETE"]),
    ("inbox", &["SELECT", "UPDATE", "DELETE"]),
    ("migrations", &["SELECT"]),
];
const INDEXES: [&str; 4] = ["ready", "waiting", "held_back", "dead"];

#[async_trait]
impl Diagnose for PostgresStore {
    async fn diagnose(&self, options: &DiagnoseOptions) -> Vec<Finding> {
        let checker = match self.inner().await {
            Ok(inner) => Checker(inner),
            Err(error) => return vec![checks::failed("connection", &error)],
        };
        let server = match checker.row(include_str!("server.sql")).await {
            Ok(server) => server,
            Err(error) => return vec![checks::failed("connection", &error)],
        };
        let role = server.get("role");
        let schema = Schema::load(self).await;
        let mut findings =
            vec![connection(&server), or_incomplete("tls", checker.tls(&server).await), schema.version()];
        findings.extend(checker.search_path());
        findings.push(or_incomplete(
            "single_writer",
            checker.0.multi_primary().await.map(|it| checks::single_writer(it.as_deref())),
        ));
        if !schema.may_be_current() {
            return findings;
        }
        match checker.relations(&schema, role).await {
            Ok(relations) => findings.extend(relations),
            Err(error) => findings.push(checks::incomplete("privileges", &error)),
        }
        let routines = Box::pin(checker.routines()).await;
        findings
            .extend(routines.unwrap_or_else(|error| vec![checks::incomplete("enqueue_function", &error)]));
        findings.push(or_incomplete("sequence", checker.sequence(role).await));
        findings.push(or_incomplete("row_security", checker.row_security().await));
        findings.push(or_incomplete("wake_up", Box::pin(checker.wake_up()).await));
        findings.push(or_incomplete(
            "transactions",
            checker.transactions(options.max_transaction_age, role).await,
        ));
        findings.push(or_incomplete("vacuum", checker.vacuum().await));
        findings
            .push(or_incomplete("partitions", checker.0.partitions_ahead().await.map(checks::partitions)));
        findings.push(checks::relay_health(self).await);
        findings.extend(checks::delivery(self).await);
        findings
    }
}

fn connection(server: &Row) -> Finding {
    let name = format!("PostgreSQL {}", server.get::<_, &str>("version"));
    if server.get("read_only") {
        let fix = "connect to the primary, with default_transaction_read_only off";
        return Finding::error("connection", format!("{name} is read-only, and a relay must write"), fix);
    }
    Finding::ok("connection", name)
}

struct Checker<'a>(&'a Inner);

impl Checker<'_> {
    async fn rows(&self, template: &str, params: Params<'_>) -> Result<Vec<Row>, Error> {
        self.0.run(Purpose::Other, OPERATION, &self.0.table.fill(template, 0), params).await
    }

    async fn row(&self, template: &str) -> Result<Row, Error> {
        self.rows(template, &[]).await?.pop().ok_or_else(|| self.0.error(OPERATION, no_row(OPERATION)))
    }

    async fn is_direct(&self) -> Result<bool, Error> {
        let session = self.0.session(Purpose::Other, OPERATION).await?;
        let is_direct = session.within(is_direct_to_primary(session.client())).await;
        session.finish(is_direct).map_err(|failure| self.0.error(OPERATION, failure))
    }

    async fn tls(&self, server: &Row) -> Result<Finding, Error> {
        let target = &self.0.connections.target;
        let is_optional = target.mode < SslMode::Require;
        let encryption = match target.mode {
            SslMode::Disable => Encryption::None,
            _ if target.servers.iter().all(Server::is_socket) => Encryption::None,
            _ if is_optional && !self.is_direct().await? => Encryption::Unknown,
            _ if is_optional && !server.get::<_, bool>("encrypted") => Encryption::None,
            _ if target.tls.options().verification == Verification::None => Encryption::Unverified,
            _ => Encryption::Verified,
        };
        let is_local = target.servers.iter().all(|server| match server.address {
            Some(address) => address.is_loopback(),
            None => server.is_socket() || checks::is_loopback(&server.host),
        });
        Ok(checks::tls(encryption, is_local, "sslmode=verify-full&sslrootcert=CA_FILE"))
    }

    async fn relation(&self, suffix: &str, privileges: &[&str]) -> Result<Option<Row>, Error> {
        let (schema, name) = (self.0.table.schema(), self.0.table.derived(suffix));
        let params =
            [(&schema as _, Type::TEXT), (&name as _, Type::TEXT), (&privileges as _, Type::TEXT_ARRAY)];
        Ok(self.rows(include_str!("relation.sql"), &params).await?.pop())
    }

    async fn relations(&self, schema: &Schema, role: &str) -> Result<[Finding; 3], Error> {
        let table = &self.0.table;
        let (mut tables, mut indexes, mut privileges) = (Vec::new(), Vec::new(), Vec::new());
        for (suffix, needed) in TABLES {
            let Some(row) = self.relation(suffix, needed).await? else {
                tables.push(table.derived(suffix));
                continue;
            };
            if suffix.is_empty() && !row.get::<_, bool>("has_usage") {
                privileges.push(format!("USAGE ON SCHEMA {}", quote(table.schema())));
            }
            let lacks: Option<&str> = row.get("lacks");
            privileges.extend(lacks.map(|lacks| format!("{lacks} ON {}", table.qualified(suffix))));
        }
        for suffix in INDEXES {
            if self.relation(suffix, &[]).await?.is_none() {
                indexes.push(table.derived(suffix));
            }
        }
        Ok([schema.side_tables(&tables), checks::indexes(&indexes), checks::privileges(role, &privileges)])
    }

    fn search_path(&self) -> Option<Finding> {
        let (message, fix) = self.0.location.get()?.warning.as_deref()?.rsplit_once("; ")?;
        Some(Finding::warning("search_path", message, fix))
    }

    async fn routines(&self) -> Result<Vec<Finding>, Error> {
        let session = self.0.session(Purpose::Other, OPERATION).await?;
        let findings = session.within(async {
            let name = format!("the function {}", self.0.table.qualified("enqueue"));
            let state = self.0.enqueue_function_state(session.client()).await?;
            let mut findings = vec![checks::routine("enqueue_function", &name, state)];
            if let Some(function) = self.0.wake_function(session.client()).await? {
                let name = format!("the trigger function {}", function.name);
                findings.push(checks::routine("wake_trigger", &name, function.state));
            }
            Ok::<_, Failure>(findings)
        });
        let findings = findings.await;
        session.finish(findings).map_err(|failure| self.0.error(OPERATION, failure))
    }

    async fn sequence(&self, role: &str) -> Result<Finding, Error> {
        let check = "sequence";
        let sequence = self.row(include_str!("sequence.sql")).await?;
        let name: &str = sequence.get("name");
        if sequence.get("is_unordered") {
            let message = format!("{name} caches values or counts down, which breaks the order within a key");
            return Ok(Finding::error(
                check,
                message,
                format!("run `ALTER SEQUENCE {name} CACHE 1 INCREMENT 1`"),
            ));
        }
        if !sequence.get::<_, bool>("is_readable") {
            let message = format!("{role} cannot read {name} to check whether it lags behind the table");
            return Ok(Finding::warning(
                check,
                message,
                format!("run `GRANT SELECT ON SEQUENCE {name} TO {role}`"),
            ));
        }
        Ok(match self.0.sequence_lag().await? {
            Some(lag) => checks::from_message(check, &lag, "advance the sequence with setval"),
            None => Finding::ok(check, "consistent with the table"),
        })
    }

    async fn row_security(&self) -> Result<Finding, Error> {
        let session = self.0.session(Purpose::Other, OPERATION).await?;
        let checked = session.within(async {
            for (suffix, needed) in TABLES {
                let commands: Vec<_> =
                    ["SELECT", "UPDATE"].into_iter().filter(|it| needed.contains(it)).collect();
                self.0.check_row_security(&session, &[suffix], &commands).await?;
            }
            Ok::<_, Failure>(())
        });
        let checked = checked.await;
        match session.finish(checked) {
            Ok(()) => Ok(Finding::ok("row_security", "no policy hides rows from this role")),
            Err(Failure::Mapped(error)) if error.kind() == ErrorKind::PermissionDenied => {
                Ok(checks::failed("row_security", &error))
            }
            Err(failure) => Err(self.0.error(OPERATION, failure)),
        }
    }

    async fn wake_up(&self) -> Result<Finding, Error> {
        let check = "wake_up";
        if !self.0.options.wake {
            return Ok(Finding::ok(check, "disabled; relays poll"));
        }
        if self
            .0
            .run(Purpose::Other, OPERATION, &self.0.sql.wake_missing, &[])
            .await?
            .iter()
            .any(|row| row.get(0))
        {
            let message = format!("{} is empty, so relays only poll", self.0.table.qualified("wake"));
            return Ok(Finding::warning(check, message, "run `posthaste migrate`"));
        }
        let problem = match crate::wake::listener::probe(self.0.options.clone()).await {
            Ok(true) => return Ok(Finding::ok(check, "LISTEN receives notifications")),
            Ok(false) => {
                "LISTEN receives no notifications, as through a pooler in transaction mode".to_owned()
            }
            Err(error) => format!("LISTEN failed ({error})"),
        };
        let fix = "set --listen-url to a direct connection to the same database, or accept polling with --no-listen";
        Ok(Finding::warning(check, format!("{problem}, so relays only poll"), fix))
    }

    async fn transactions(&self, max_age: Duration, role: &str) -> Result<Finding, Error> {
        let open = self.rows(include_str!("transactions.sql"), &[]).await?;
        let age = |row: &Row| row.get::<_, Option<i64>>("age").map(duration);
        if let Some(oldest) = open.first()
            && let Some(age) = age(oldest).filter(|age| *age > max_age)
        {
            return Ok(checks::old_transaction(oldest.get("owner"), age, oldest.get("statement")));
        }
        if open.iter().any(|row| age(row).is_none()) {
            let message = format!("{role} cannot see the age of other roles' open transactions");
            return Ok(Finding::info(
                "transactions",
                message,
                format!("run `GRANT pg_read_all_stats TO {role}`"),
            ));
        }
        Ok(Finding::ok("transactions", format!("none is older than {max_age:?}")))
    }

    async fn vacuum(&self) -> Result<Finding, Error> {
        for table in self.rows(include_str!("vacuum.sql"), &[]).await? {
            let (name, dead): (&str, i64) = (table.get("name"), table.get("dead"));
            let (problem, fix) = if !table.get::<_, bool>("table_enabled") {
                (
                    format!("autovacuum is disabled for {name}"),
                    format!("run `ALTER TABLE {name} RESET (autovacuum_enabled)`"),
                )
            } else if table.get("is_overdue") {
                (
                    format!("{name} has {dead} dead row versions and no recent vacuum"),
                    format!("run `VACUUM (ANALYZE) {name}`"),
                )
            } else if !table.get::<_, bool>("server_enabled") {
                let fix = "run `ALTER SYSTEM SET autovacuum = on`, then `SELECT pg_reload_conf()`";
                ("autovacuum is disabled on the server".to_owned(), fix.to_owned())
            } else {
                continue;
            };
            return Ok(Finding::warning("vacuum", format!("{problem}, so reads slow down"), fix));
        }
        Ok(Finding::ok("vacuum", "autovacuum is enabled and not overdue"))
    }
}
