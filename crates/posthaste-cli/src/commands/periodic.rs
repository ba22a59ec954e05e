//! The schedule of `cleanup` and `partitions`: a run on every outbox, repeated until a signal.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Mutex, SetOnce};
use tokio::time::timeout;

use crate::config::Configuration;
use crate::database::DatabaseUrl;
use crate::durations;
use crate::failure::{Failure, outbox_prefix, warn};
use crate::outboxes::batch::{self, Missing};
use crate::outboxes::select::AllOutboxes;
use crate::outboxes::{Outbox, Outboxes};
use crate::output::print_line;
use crate::shutdown::StopRequests;

/// The longest delay before a run that failed or was postponed is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
pub(crate) struct Schedule {
    /// Run once and exit
    #[arg(long, conflicts_with = "check_every")]
    pub(super) once: bool,

    /// Interval between runs
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = durations::parse)]
    #[arg(allow_hyphen_values = true)]
    check_every: Duration,

    #[command(flatten)]
    pub(crate) outboxes: AllOutboxes,
}

/// Set when a signal has arrived.
pub(super) type Stopped = SetOnce<()>;

impl Schedule {
    /// `work` returns whether it is done until the next interval. A failure of the first run ends the command, unless it
    /// is that of one outbox among many. Each run searches for outboxes again.
    pub(super) async fn run(
        &self,
        outboxes: &Outboxes,
        config: &Configuration,
        work: impl AsyncFn(&Outbox, &Stopped) -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let (mut requests, stopped) = (StopRequests::listen()?, Stopped::new());
        let locks = RefCell::new(BTreeMap::<String, Rc<Mutex<()>>>::new());
        let work = async |outbox: &Outbox| {
            // On MySQL, tables of the same name in different databases have the same lock.
            let is_mysql = matches!(
                outbox.target.url.as_deref().map(DatabaseUrl::parse),
                Some(Ok(DatabaseUrl::MySql(_)))
            );
            let shared =
                is_mysql.then(|| locks.borrow_mut().entry(outbox.target.table.clone()).or_default().clone());
            let lock = shared.unwrap_or_default();
            let _guard = lock.lock().await;
            if stopped.initialized() { Ok(true) } else { work(outbox, &stopped).await }
        };
        let runs = async {
            let mut is_first = true;
            loop {
                let is_done = match batch::run(outboxes, config, Missing::Report, &work)
                    .await
                    .map(|it| it.finish(config))
                {
                    Ok((_, checked)) if self.once => return checked,
                    Ok((results, checked)) => checked.is_ok() && results.iter().all(|(_, is_done)| *is_done),
                    Err(failure) if is_first || !failure.is_error() => return Err(failure),
                    Err(failure) => {
                        warn(&format!("{}; trying again within a minute", failure.text()));
                        false
                    }
                };
                is_first = false;
                let delay = if is_done { self.check_every } else { self.check_every.min(RETRY_DELAY) };
                if timeout(delay, stopped.wait()).await.is_ok() {
                    return Ok(());
                }
            }
        };
        let signal = async {
            requests.next().await;
            _ = stopped.set(());
            pending().await
        };
        tokio::select! {
            result = runs => result,
            never = signal => never,
        }
    }
}

/// Prints a line about the current outbox.
pub(super) fn report(text: impl std::fmt::Display) -> std::io::Result<()> {
    print_line(format_args!("{}{text}", outbox_prefix()))
}
