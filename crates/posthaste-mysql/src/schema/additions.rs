//! Optional schema additions. Indexes are built without blocking writes.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Addition, Error, ErrorKind};

use crate::connection::{Purpose, get};
use crate::error::Failure;
use crate::schema::enqueue_procedure::EnqueueProcedure;
use crate::schema::migrate::Schema;
use crate::schema::relay_health::RelayHealth;
use crate::schema::sequence::SequenceConverter;
use crate::table::{Order, Table};

struct Index {
    addition: &'static str,
    name: &'static str,
    columns: &'static str,
}

const INDEXES: [Index; 2] = [
    Index {
        addition: Addition::IDEMPOTENCY_KEY_INDEX,
        name: "posthaste_by_idempotency_key",
        columns: "idempotency_key",
    },
    Index {
        addition: Addition::AGGREGATE_INDEX,
        name: "posthaste_by_aggregate",
        columns: "aggregate_type, aggregate_id, id",
    },
];

const BUILD_TIMEOUT: Duration = Duration::from_hours(24);
/// An online build takes a metadata lock at its start and its end, and writes queue behind the request.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_ATTEMPTS: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Lists and applies the optional additions.
pub(crate) struct Additions {
    table: Arc<Table>,
    schema: Arc<Schema>,
    procedure: Arc<EnqueueProcedure>,
    relay_health: Arc<RelayHealth>,
    sequence: SequenceConverter,
}

impl Additions {
    pub(crate) fn new(
        table: &Arc<Table>,
        schema: &Arc<Schema>,
        procedure: &Arc<EnqueueProcedure>,
        relay_health: &Arc<RelayHealth>,
    ) -> Self {
        Self {
            table: table.clone(),
            schema: schema.clone(),
            procedure: procedure.clone(),
            relay_health: relay_health.clone(),
            sequence: SequenceConverter::new(table),
        }
    }

    pub(crate) async fn list(&self) -> Result<Vec<Addition>, Error> {
        let rows =
            self.table.query(Purpose::Other, "listing schema additions", &self.table.indexes_sql()).await?;
        let exists =
            |name| rows.iter().any(|row| get::<String>(row, "name").is_ok_and(|found| found == name));
        let mut additions = INDEXES.map(|index| Addition::new(index.addition, exists(index.name))).to_vec();
        additions.push(self.procedure.status().await?);
        additions.push(Addition::new(Addition::SEQUENCE, Order::decode(&rows) == Order::Sequence));
        additions.push(self.relay_health.status().await?);
        Ok(additions)
    }

    pub(crate) async fn apply(&self, name: &str) -> Result<bool, Error> {
        let indexes = INDEXES.map(|index| index.addition);
        let offered =
            [&indexes[..], &[Addition::ENQUEUE_FUNCTION, Addition::SEQUENCE, Addition::RELAY_HEALTH]]
                .concat();
        if !offered.contains(&name) {
            return Err(Addition::unknown(name, &offered));
        }
        if !self.schema.pending_migrations().await?.is_empty() {
            return Err(Error::new(
                ErrorKind::NotMigrated,
                "migrations are pending; run `posthaste migrate`",
            ));
        }
        if name == Addition::ENQUEUE_FUNCTION {
            return self.procedure.add().await;
        }
        if name == Addition::RELAY_HEALTH {
            return self.relay_health.add().await;
        }
        if self.list().await?.contains(&Addition::new(name, true)) {
            return Ok(false);
        }
        let index = INDEXES.iter().find(|index| index.addition == name);
        let grants =
            if index.is_some() { "ALTER" } else { "CREATE, ALTER, SELECT, INSERT, UPDATE and LOCK TABLES" };
        for _ in 0..MAX_ATTEMPTS {
            let failure = match self.alter_table(index).await {
                Ok(changed) => return Ok(changed),
                Err(failure) => failure,
            };
            match failure.code() {
                // Duplicate index name: another process has just added it.
                Some(1061) if index.is_some() => return Ok(false),
                // Lock wait timeout, or deadlock.
                Some(1205 | 1213) => tokio::time::sleep(RETRY_DELAY).await,
                _ => {
                    return Err(failure
                        .into_error(&format!("adding {name}"), &format!("{grants} on {}", self.table.name)));
                }
            }
        }
        let text = format!(
            "adding {name}: a long transaction or another schema change is using {}; try again later",
            self.table.name
        );
        Err(Error::new(ErrorKind::Unavailable, text))
    }

    /// Adds an index, or else the sequence.
    async fn alter_table(&self, index: Option<&Index>) -> Result<bool, Failure> {
        let mut session = self.table.connections.dedicated(BUILD_TIMEOUT, LOCK_TIMEOUT).await?;
        let Some(Index { addition, name, columns }) = index else {
            return self.sequence.add(&mut session).await;
        };
        tracing::info!(table = %self.table.name, addition, "building an index");
        // With `LOCK=NONE`, a server that would have to block writes refuses instead.
        let alter = format!(
            "ALTER TABLE {} ADD INDEX {name} ({columns}), ALGORITHM=INPLACE, LOCK=NONE",
            self.table.name
        );
        session.query(&alter).await.map(|_| true)
    }
}
