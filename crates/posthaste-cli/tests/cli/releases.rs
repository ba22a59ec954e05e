//! Compatibility with the releases. `docs/contributing/releasing.md` describes the guards and their recordings.

use std::fs;
use std::path::Path;

use crate::support::{Engine, Fixture};

mod adoption;
mod branches;
mod configuration;
mod interface;
mod prose;
mod rolling_upgrade;
mod upgrade;
mod versions;
mod wire;

const RECORDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/releases/released");

/// The name of the schema or database in which the tables were recorded.
const RECORDED_SCHEMA: &str = "posthaste_fixture";

/// What a dump contains. `ci/releases/record-fixtures` fills the tables.
#[derive(Clone, Copy)]
enum Contents {
    Messages,
    AdoptedTable,
    Branches,
}

impl Contents {
    fn file_name(self, engine: Engine) -> String {
        let suffix = match self {
            Self::Messages => "",
            Self::AdoptedTable => "-adopted",
            Self::Branches => "-branches",
        };
        format!("{}{suffix}.sql", engine.key())
    }
}

/// The tables of one stored format.
struct Dump {
    /// The release that wrote them.
    release: String,
    sql: String,
}

impl Dump {
    fn of(release: &str, engine: Engine, contents: Contents) -> Self {
        let path = Path::new(RECORDS).join(release).join(contents.file_name(engine));
        Self { release: release.to_owned(), sql: fs::read_to_string(path).unwrap() }
    }

    /// Every dump with these contents.
    fn all(engine: Engine, contents: Contents) -> Vec<Self> {
        let entries = fs::read_dir(RECORDS).unwrap().map(Result::unwrap);
        let mut releases: Vec<_> = entries
            .filter(|entry| entry.path().join(contents.file_name(engine)).exists())
            .map(|entry| entry.file_name().into_string().unwrap())
            .collect();
        assert!(!releases.is_empty());

        releases.sort();
        releases.iter().map(|release| Self::of(release, engine, contents)).collect()
    }

    /// Loads the dump into a new database.
    fn restore(&self, engine: Engine) -> Fixture {
        let fixture = Fixture::bare_on(engine);
        self.load_into(&fixture);
        fixture
    }

    /// Prints the release, to identify it in failures.
    fn load_into(&self, fixture: &Fixture) {
        println!("the dump of {}", self.release);
        match fixture.engine {
            Engine::Sqlite => {
                rusqlite::Connection::open(fixture.database()).unwrap().execute_batch(&self.sql).unwrap();
            }
            Engine::Postgres => {
                fixture.schema().raw_sql(&self.sql.replace(RECORDED_SCHEMA, &fixture.schema().name));
            }
            Engine::MySql | Engine::MariaDb => {
                let name = &fixture.mysql().name;
                fixture.mysql().raw_sql(&format!("USE {name}; {}", self.sql.replace(RECORDED_SCHEMA, name)));
            }
        }
    }
}
