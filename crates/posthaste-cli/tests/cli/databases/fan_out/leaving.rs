//! Uninstalling an outbox that has branches.

use posthaste_test_macros::{matrix, needs, tier};

use crate::support::{Engine, Fixture, isolated_command, run, run_at, run_mysql_client};

/// Destinations whose tables have plain names, a hash, shortened side tables, and a shortened name.
const DESTINATIONS: &str = "--add-branch=orders_to_erp,Audit-log,a_destination_with_forty_two_bytes_in_name,\
    a_destination_with_a_name_that_is_too_long_for_the_name_of_table";

/// An empty database, and the documented migrator.
struct Site {
    fixture: Fixture,
    migrator: String,
}

impl Site {
    fn on(engine: Engine) -> Self {
        let fixture = Fixture::bare_on(engine);
        let migrator = match engine {
            Engine::Sqlite => fixture.url(),
            Engine::Postgres => {
                let url = fixture.schema().role();
                fixture.schema().sql("GRANT CREATE, USAGE ON SCHEMA {} TO {}");
                url
            }
            Engine::MySql | Engine::MariaDb => {
                let url = fixture.mysql().user("CREATE");
                fixture
                    .mysql()
                    .sql("GRANT CREATE, ALTER, INDEX, SELECT, INSERT, DROP, CREATE ROUTINE ON {}.* TO {}");
                url
            }
        };
        Self { fixture, migrator }
    }

    fn migrate(&self, options: &str) -> String {
        let arguments: Vec<_> = ["migrate"].into_iter().chain(options.split_whitespace()).collect();
        run_at(&self.migrator, &arguments).succeeded()
    }

    fn sqlite_connection(&self) -> rusqlite::Connection {
        rusqlite::Connection::open(self.fixture.database()).unwrap()
    }

    /// Runs statements as the administrator.
    fn sql(&self, sql: &str) {
        match self.fixture.engine {
            Engine::Sqlite => self.sqlite_connection().execute_batch(sql).unwrap(),
            Engine::Postgres => drop(self.fixture.schema().sql(&format!("SET search_path = {{}}; {sql}"))),
            Engine::MySql | Engine::MariaDb => drop(self.fixture.mysql().sql(&format!("USE {{}}; {sql}"))),
        }
    }

    /// The names of all tables and routines.
    fn objects(&self) -> Vec<String> {
        let catalog = "FROM (SELECT table_name AS name FROM information_schema.tables WHERE table_schema = '{}' \
            UNION SELECT routine_name FROM information_schema.routines WHERE routine_schema = '{}' UNION SELECT '') AS objects";
        let names = match self.fixture.engine {
            Engine::Sqlite => {
                let query = "SELECT coalesce(group_concat(name), '') FROM sqlite_master WHERE name <> 'sqlite_sequence'";
                self.sqlite_connection().query_row(query, [], |row| row.get(0)).unwrap()
            }
            Engine::Postgres => self.fixture.schema().sql(&format!("SELECT string_agg(name, ',') {catalog}")),
            Engine::MySql | Engine::MariaDb => {
                let query = format!("SELECT name {}", catalog.replace("{}", &self.fixture.mysql().name));
                run_mysql_client(&self.fixture, &[], &query).succeeded()
            }
        };
        let mut names: Vec<_> =
            names.split([',', '\n']).filter(|name| !name.is_empty()).map(str::to_owned).collect();
        names.sort();
        names
    }

    /// Runs the script as the migrator, in a client that continues after an error. Returns the first error, which must
    /// have left everything in place.
    fn uninstall(&self, options: &str) -> Option<String> {
        let script = self.migrate(&format!("--print --portable --uninstall {options}"));
        let before = self.objects();
        let log = match self.fixture.engine {
            Engine::Sqlite => {
                let connection = self.sqlite_connection();
                let errors = script.split("\n\n").filter_map(|sql| connection.execute_batch(sql).err());
                errors.map(|error| format!("ERROR {error}")).collect::<Vec<_>>().join("\n")
            }
            Engine::Postgres => {
                let (url, _) = self.migrator.split_once('?').unwrap();
                run(isolated_command("psql", &["-X", url]), script.as_bytes()).stderr
            }
            Engine::MySql | Engine::MariaDb => {
                let login = mysql_async::Opts::from_url(&self.migrator).unwrap();
                let user = format!("-u{}", login.user().unwrap());
                let password = format!("-p{}", login.pass().unwrap());
                run_mysql_client(&self.fixture, &["--force", &user, &password], &script).stderr
            }
        };
        let error = log.lines().find(|line| line.contains("ERROR"))?;
        assert_eq!(self.objects(), before, "{error}");
        Some(error.to_owned())
    }

    /// Uninstalls. SQLite refuses at first, and gives the options of a script that works.
    fn uninstall_as_advised(&self, options: &str) {
        let Some(refusal) = self.uninstall(options) else { return };
        assert_eq!(self.fixture.engine, Engine::Sqlite, "{refusal}");
        assert_eq!(self.uninstall(advice(&refusal, "--uninstall ")), None);
    }
}

/// The rest of a refusal's text.
fn advice<'a>(refusal: &'a str, after: &str) -> &'a str {
    let (_, rest) = refusal.split_once(after).unwrap_or_else(|| panic!("{refusal}"));
    rest.split('\'').next().unwrap()
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn branches_are_found_without_their_records(site: &Site) {
    site.migrate(&format!("{DESTINATIONS},used,damaged"));
    site.sql("INSERT INTO outbox_to_used__branch (event_type, payload) VALUES ('e', '1')");
    site.sql("DELETE FROM outbox_destination; DROP TABLE outbox_to_damaged__branch");
    site.uninstall_as_advised("--add-branch used,absent");
    assert_eq!(site.objects(), [""; 0]);

    for options in ["", DESTINATIONS] {
        assert_eq!(site.uninstall(options), None);
        assert_eq!(site.objects(), [""; 0]);
    }
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn other_tables_are_left_alone(site: &Site) {
    site.migrate("--table outbox2 --add-branch a");
    site.sql("CREATE TABLE outbox_to_bank__branch (id int); CREATE TABLE outbox_to_a__branch_notes (id int)");
    let unrelated = site.objects();
    site.migrate("--table outbox_to_eu --add-branch a,B");
    site.sql("DELETE FROM outbox_to_eu_destination");
    let others = site.objects();

    site.migrate("--add-branch a,eu");
    site.uninstall_as_advised("");
    assert_eq!(site.objects(), others);
    site.uninstall_as_advised("--table outbox_to_eu");
    assert_eq!(site.objects(), unrelated);
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn records_decide_between_outboxes_with_similar_names(site: &Site) {
    let long = "X".repeat(48);
    for (own, other) in [("outbox", "outbox_to_eu"), (&format!("{long}1"), &format!("{long}2"))] {
        site.migrate(&format!("--table {other} --add-branch audit"));
        let others = site.objects();
        let named = format!("--table {own} --add-branch eu_to_a,eu_to_B");
        site.migrate(&named);
        let quote = if site.fixture.is_mysql() { '`' } else { '"' };
        let records = format!("{quote}{own}_destination{quote}");
        site.sql(&format!(
            "DELETE FROM {records}; INSERT INTO {records} (name, number) VALUES ('eu_to_a', 1), ('branch:eu_to_B@1-2', 2)"
        ));

        if let Some(refusal) = site.uninstall(&format!("--table {own}")) {
            assert!(
                site.fixture.engine == Engine::Sqlite && refusal.contains("add-branch option"),
                "{refusal}"
            );
            assert_eq!(site.uninstall(&named), None);
        }
        assert_eq!(site.objects(), others);
    }
}

#[matrix(sqlite, postgres, extended(mysql, mariadb))]
fn a_branch_alone_is_kept_while_its_outbox_can_deliver_it(site: &Site) {
    let branch = "--table=outbox_to_a__branch";
    let fill = || {
        site.migrate("--add-branch a");
        site.sql("INSERT INTO outbox_to_a__branch (event_type, payload) VALUES ('e', '1')");
    };
    site.migrate("--add-branch b");
    let others = site.objects();
    fill();
    let refusal = site.uninstall(branch).unwrap();
    assert!(refusal.contains("undelivered") && refusal.contains("posthaste cancel"), "{refusal}");
    site.fixture.ok(&["cancel", "--all", branch]);
    for _ in 0..2 {
        assert_eq!(site.uninstall(branch), None);
        assert_eq!(site.objects(), others);
    }

    fill();
    site.sql("DROP TABLE outbox");
    assert_eq!(site.uninstall(branch), None);
    assert!(!site.objects().iter().any(|name| name.contains("to_a")));
}

/// Version 0.1.3 gave each branch a procedure.
#[needs(mysql, mariadb)]
#[tier(extended)]
#[test]
fn the_procedures_of_branches_are_dropped_on_mysql_and_mariadb() {
    for kind in [Engine::MySql, Engine::MariaDb] {
        let site = Site::on(kind);
        site.migrate("--add-branch a,Audit-log");
        for table in site.objects().iter().filter(|name| name.ends_with("__branch")) {
            site.migrate(&format!("--table {table} --add enqueue-function"));
        }
        let refusal = site.uninstall("--add-branch a");
        assert_eq!(refusal.is_some(), kind == Engine::MySql, "{refusal:?}");
        if let Some(refusal) = refusal {
            assert_eq!(site.uninstall(advice(&refusal, "--uninstall ")), None);
        }
        assert_eq!(site.objects(), [""; 0]);
    }
}

#[needs(postgres, mysql, mariadb)]
#[tier(extended)]
#[test]
fn a_foreign_key_to_a_branch_prevents_every_change_on_postgres_mysql_and_mariadb() {
    for site in [Engine::Postgres, Engine::MySql, Engine::MariaDb].map(Site::on) {
        site.migrate("--add-branch a,b");
        site.sql("CREATE TABLE notes (version bigint, FOREIGN KEY (version) REFERENCES outbox_to_b__branch_migrations (version))");
        assert!(site.uninstall("").is_some());
    }
}
