//! What a new branch inherits from its outbox.

use posthaste_test_macros::{matrix, needs};

use super::{ROLES, Site};
use crate::support::Engine;

const READ: &str = "SELECT payload FROM outbox_to_a__branch";
const INSERT: &str = "INSERT INTO outbox_to_a__branch (event_type) VALUES ('e')";
const COMMAND: &str = "posthaste migrate --print --grant";

/// Counts the privileges on the tables and columns of a branch.
fn count_privileges(site: &Site, destination: &str) -> [String; 2] {
    ["table_privileges", "column_privileges"].map(|view| {
        site.db.value(&format!(
            "SELECT count(*) FROM information_schema.{view} \
             WHERE table_schema = '{}' AND table_name LIKE 'outbox_to_{destination}%'",
            site.schema
        ))
    })
}

#[matrix(postgres, mysql, mariadb)]
fn a_new_branch_gets_what_would_be_printed(site: &Site) {
    // On PostgreSQL, a partitioner has its privileges through the owner.
    let roles: Vec<_> =
        ROLES.into_iter().filter(|role| site.db.is_mysql() || *role != "partitioner").collect();
    site.ok("migrate --add-branch b");
    site.create_roles(&roles);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            let db = &site.db;
            scope.spawn(move || {
                let result = db.run_line("migrate --add-branch a");
                assert!(result.code == 0 && !result.stderr.contains(COMMAND), "{result:?}");
            });
        }
    });
    let printed = count_privileges(site, "b");
    assert_eq!(count_privileges(site, "a"), printed);
    site.deliver("e");
    assert!(!site.run_as("relay", "doctor").stdout.contains("GRANT SELECT"));
    site.grant(&roles);
    assert_eq!(count_privileges(site, "a"), printed);

    site.db.execute(&format!("REVOKE SELECT ON outbox_to_a__branch FROM {}", site.name("viewer")));
    site.ok("migrate --add-branch a");
    site.run_as("viewer", "status").failed_with(1, &["the branch of a", COMMAND]);
}

#[needs(postgres)]
#[test]
fn default_privileges_neither_widen_nor_narrow_access() {
    let site = Site::on(Engine::Postgres);
    site.create_roles(&["migrator"]);
    let defaults = format!("ALTER DEFAULT PRIVILEGES FOR ROLE {}", site.name("migrator"));
    site.db.execute(&format!("{defaults} REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC"));
    site.run_as("migrator", "migrate").succeeded();
    site.create_roles(&["producer", "relay"]);
    site.db
        .execute(&format!("{defaults} GRANT SELECT, INSERT ON TABLES TO PUBLIC, {}", site.name("producer")));
    site.db.execute(&format!("GRANT SELECT (status) ON outbox TO {}", site.name("producer")));

    site.run_as("migrator", "migrate --add-branch a,b").succeeded();
    site.deliver("e");
    assert!(!site.may("producer", READ) && !site.may("producer", INSERT));
    assert!(site.may("producer", "SELECT status FROM outbox_to_a__branch"));
    assert!(site.may("producer", "SELECT outbox_enqueue('e', 'text')"));
}

#[needs(postgres)]
#[test]
fn a_branch_hides_the_rows_that_the_outbox_hides() {
    let site = Site::on(Engine::Postgres);
    site.ok("migrate");
    let roles = ["producer", "relay", "viewer", "operator"];
    site.create_roles(&roles);
    let [producer, relay, viewer, operator] = roles.map(|role| site.name(role));
    site.db.execute(&format!(
        "ALTER TABLE outbox ADD tenant text, ENABLE ROW LEVEL SECURITY;
         GRANT UPDATE (tenant) ON outbox TO {operator};
         CREATE POLICY everything ON outbox TO {producer}, {relay}, {operator} USING (true);
         CREATE POLICY by_type ON outbox FOR SELECT TO {viewer} USING (event_type = 'open');
         CREATE POLICY by_tenant ON outbox AS RESTRICTIVE TO {operator} USING (tenant = 'acme')"
    ));

    let result = site.db.run_line("migrate --add-branch a,b");
    assert!(result.code == 0 && result.stderr.contains("the policy by_tenant"), "{result:?}");
    site.deliver("open");
    site.deliver("secret");
    let visible =
        |user| site.db.connect_to(&site.url(user)).value("SELECT count(*) FROM outbox_to_a__branch");
    assert_eq!(["relay", "viewer", "operator"].map(visible), ["2", "1", "0"]);
}

#[needs(postgres)]
#[test]
fn the_owner_of_the_outbox_keeps_access_to_a_branch_that_another_role_creates() {
    let site = Site::on(Engine::Postgres);
    site.create_roles(&["migrator"]);
    site.run_as("migrator", "migrate").succeeded();
    site.ok("migrate --add-branch b");
    assert!(site.may("migrator", &site.ok("migrate --print --uninstall --table outbox_to_b__branch")));

    site.create_roles(&["relay"]);
    site.db.execute(&format!("GRANT CREATE ON SCHEMA {} TO {}", site.schema, site.name("relay")));
    let result = site.run_as("relay", "migrate --add-branch a");
    assert!(result.code == 0 && result.stderr.contains("this role owns the new branch"), "{result:?}");
    assert!(site.may("migrator", READ));
}

#[matrix(mysql, mariadb)]
fn a_migrator_that_cannot_copy_the_grants_names_the_command(engine: Engine) {
    let site = Site::on(engine);
    site.ok("migrate");
    site.create_roles(&["migrator", "viewer"]);
    let migrator = site.name("migrator");
    let notes = |branches| {
        let result = site.run_as("migrator", &format!("migrate --add-branch {branches}"));
        assert_eq!(result.code, 0, "{result:?}");
        result.stderr.matches(COMMAND).count()
    };
    assert_eq!(notes("c,d"), 1);
    assert_eq!(notes("c,d"), 0);
    for table in ["tables_priv", "columns_priv"] {
        site.db.execute(&format!("GRANT SELECT ON mysql.{table} TO {migrator}"));
    }
    assert_eq!(notes("b"), 1);
    site.db.execute(&format!("GRANT DELETE ON {}.* TO {migrator} WITH GRANT OPTION", site.schema));
    assert_eq!(notes("a"), 0);
    assert!(site.may("viewer", READ));
}

#[matrix(mysql, mariadb)]
fn an_interrupted_migration_grants_to_roles_but_creates_no_account(engine: Engine) {
    let site = Site::on(engine);
    site.ok("migrate --add-branch a");
    site.db.execute("DELETE FROM outbox_to_a__branch_migrations WHERE version = 3");
    let [role, gone] = ["role", "gone"].map(|name| site.name(name));
    site.db.execute(&format!("CREATE ROLE {role}"));
    site.db.execute(&format!("GRANT SELECT ON outbox TO {role}"));
    site.db.execute(&format!(
        "INSERT INTO mysql.tables_priv (Host, Db, User, Table_name, Table_priv) \
         VALUES ('%', DATABASE(), '{gone}', 'outbox', 'Select')"
    ));

    let result = site.db.run_line("migrate --add-branch a");
    let grantees = site.db.value(
        "SELECT COALESCE(GROUP_CONCAT(User), '') FROM mysql.tables_priv \
         WHERE Db = DATABASE() AND Table_name = 'outbox_to_a__branch'",
    );
    site.db.execute(&format!("DROP ROLE {role}"));
    site.db.execute(&format!("DELETE FROM mysql.tables_priv WHERE User = '{gone}'"));
    result.succeeded();
    assert_eq!(grantees, role);
    assert_eq!(site.db.value(&format!("SELECT COUNT(*) FROM mysql.user WHERE User = '{gone}'")), "0");
}
