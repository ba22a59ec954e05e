//! Errors in which the server quotes a row.

use posthaste_test_macros::matrix;

use crate::support::{Engine, Fixture, HttpRelay, until_some};

const SECRET: &str = "4711-secret";

/// Statements that make every settle fail, the statement that undoes them, and what the error must name.
fn faults(engine: Engine) -> Vec<(String, &'static str, &'static str)> {
    let trigger = |body: &str, cause| {
        match engine {
        Engine::Postgres => (
            format!(
                "CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NEW; END $$;
                 CREATE TRIGGER fault BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION fault()"
            ),
            "DROP FUNCTION fault CASCADE",
            cause,
        ),
        Engine::Sqlite => {
            (format!("CREATE TRIGGER fault BEFORE UPDATE ON outbox BEGIN {body}; END"), "DROP TRIGGER fault", cause)
        }
        _ => (format!("CREATE TRIGGER fault BEFORE UPDATE ON outbox FOR EACH ROW {body}"), "DROP TRIGGER fault", cause),
    }
    };
    let duplicate = "INSERT INTO audit (once) VALUES (NEW.content_type), (NEW.content_type)";
    let not_a_number = "INSERT INTO audit (amount) VALUES (NEW.content_type)";
    match engine {
        Engine::Postgres => vec![
            (
                "ALTER TABLE outbox ADD CONSTRAINT frozen CHECK (status = 0)".to_owned(),
                "ALTER TABLE outbox DROP CONSTRAINT frozen",
                "frozen",
            ),
            trigger("RAISE 'no: %', NEW USING ERRCODE = '53400', HINT = NEW.headers", "53400"),
            trigger("RAISE 'no: %', NEW", "fault"),
            trigger("PERFORM NEW.content_type::integer", "22P02"),
            trigger("EXECUTE format('SELECT %I', NEW.content_type)", "42703"),
            trigger(&duplicate.replace("audit", "{}.audit"), "audit_once_key"),
        ],
        Engine::Sqlite => vec![
            trigger(&format!("SELECT RAISE(ABORT, '{SECRET}')"), "a trigger refused"),
            trigger("SELECT json_extract('[]', NEW.content_type)", "code 1"),
            trigger(duplicate, "audit.once"),
        ],
        Engine::MySql | Engine::MariaDb => vec![
            trigger(
                &format!("SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{SECRET}', MYSQL_ERRNO = 1142"),
                "1142",
            ),
            trigger(duplicate, "once'"),
            trigger(not_a_number, "amount"),
        ],
    }
}

#[matrix(sqlite, postgres, mysql, mariadb, fixture = many_lanes)]
fn no_server_error_shows_a_row(db: &Fixture) {
    db.sql("CREATE TABLE audit (once varchar(99) UNIQUE, amount integer)");
    let header = format!("authorization={SECRET}");
    db.enqueue_one(&[
        "--event-type",
        "e",
        "--payload",
        "[4711]",
        "--content-type",
        SECRET,
        "--header",
        &header,
    ]);
    for (fault, undo, cause) in faults(db.engine) {
        db.sql(&fault);
        let relay = HttpRelay::start(db, &["--drain-timeout", "100ms", "-vv"]);
        let body = until_some("a failed settle", || {
            Some(relay.get("/readyz").1).filter(|body| body.contains("settle failed"))
        });
        relay.process.signal("TERM");
        let (_, _, log) = relay.process.end();
        for text in [body, log] {
            assert!(text.contains(cause) && !text.contains(SECRET), "{fault}: {text}");
        }
        db.sql(undo);
    }
}
