//! `posthaste pause` and `resume`: stop and restart publishing to a destination.

use posthaste::{Admin, ErrorKind};
use serde_json::json;

use super::CommandFuture;
use crate::config::nearest;
use crate::database::Target;
use crate::escape::printable;
use crate::failure::{Failure, diagnostic, warn};
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The destination's name. A relay without routes uses `default`
    #[arg(value_name = "DESTINATION")]
    destination: String,

    /// Print one JSON object: destination, paused, changed, `backoff_ended`
    #[arg(long)]
    json: bool,
}

pub(crate) const PAUSE_HELP: &str = "\
All relays stop publishing to the destination within a second, until `posthaste resume`. The pause \
survives restarts. Messages in flight complete; the others stay in the table and lose no attempts. \
Other destinations continue, except for messages that follow a paused one of the same key.

Examples:
  posthaste pause rabbit
  posthaste pause default";

pub(crate) const RESUME_HELP: &str = "\
Relays continue within a second, in order per key. They also try failing destinations and targets \
again at once, even after a Retry-After, and whether or not the destination was paused. A retry time that is stored with a \
message stays; `posthaste retry` ends it.

Examples:
  posthaste resume rabbit";

pub(crate) fn run(target: &Target, args: Args, paused: bool) -> CommandFuture<'_> {
    Box::pin(async move {
        let admin = target.open().await?.admin;
        let changed = match admin.set_paused(&args.destination, paused).await {
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                return Err(Failure::from(error).hint(suggest(&*admin, &args.destination).await));
            }
            changed => changed?,
        };
        let backoff_ended = !paused && end_backoff(&*admin).await;
        if backoff_ended && admin.stats(Some(1)).await.is_ok_and(|stats| stats.waiting.count > 0) {
            diagnostic(
                "note",
                "some messages wait for a delay or retry time of their own; see `posthaste retry`",
            );
        }
        let mut output = Output::new();
        if args.json {
            output.json(&json!({ "destination": args.destination, "paused": paused, "changed": changed, "backoff_ended": backoff_ended }))?;
        } else {
            let name = printable(&args.destination);
            output.line(match (paused, changed) {
                (true, true) => format!("paused {name}"),
                (true, false) => format!("{name} was already paused"),
                (false, true) => format!("resumed {name}"),
                (false, false) => format!("{name} was not paused"),
            })?;
        }
        Ok(output.finish()?)
    })
}

/// Makes the relays retry immediately. Returns whether that succeeded; the command does not depend on it.
pub(super) async fn end_backoff(admin: &dyn Admin) -> bool {
    let result = admin.end_backoff().await;
    match &result {
        Ok(()) => diagnostic("note", "relays try any failing destination or target again now"),
        Err(error) => warn(&format!("relays keep backing off from failing destinations: {error}")),
    }
    result.is_ok()
}

async fn suggest(admin: &dyn Admin, unknown: &str) -> String {
    let rule =
        "a destination is registered when its first relay starts; a relay without routes uses `default`";
    let known = admin.stats(Some(1)).await.unwrap_or_default().destinations;
    match nearest(unknown, known.iter().map(|destination| destination.name.as_str())) {
        Some(name) => format!("the closest name is `{name}`; {rule}"),
        None => rule.to_owned(),
    }
}
