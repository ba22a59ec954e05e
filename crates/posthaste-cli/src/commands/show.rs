//! `posthaste show`: one message with its headers, payload and history.

mod history;

use std::collections::BTreeMap;

use posthaste::internal::ops::state_word;
use posthaste::ops::{Entry, Filter, Operations, Search, SearchPage, SentIds};
use posthaste::{MessageDetails, State};
use serde::Serialize;

use self::history::{EntryJson, History};
use super::CommandFuture;
use super::filter::{self, FilterArgs, Timeout, not_found};
use super::message::{InfoJson, key_text, remark, state_style};
use crate::config::Configuration;
use crate::database::Database;
use crate::failure::Failure;
use crate::outboxes::{Outbox, Outboxes};
use crate::output::{Output, PayloadFields, Style, Table, name_list, timestamp};

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, override_usage = "posthaste show [OPTIONS] <ID | FILTER>")]
#[command(mut_arg("ids", accept_any_id))]
pub(crate) struct Args {
    /// Print one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    filter: FilterArgs,
}

fn accept_any_id(operand: clap::Arg) -> clap::Arg {
    operand
        .value_parser(filter::any_id)
        .value_delimiter(None)
        .help("A message id, or any id that a consumer has received")
}

const EXAMPLES: &str = "\
The filter must match exactly one message. With many outboxes it searches all of them, and names the outbox.

With --json, the object has the fields of `posthaste list --json`, and: lane, content_type, \
headers, idempotency_key, blocked_by (the earlier message of its key that it waits for), and \
the payload as `payload` (its text) or `payload_base64` (where it is not UTF-8). A tombstone \
has neither. With fan-out, destinations[] has the fields of `list --json` for each destination. The other fields describe one \
copy, chosen by its state in this order: dead, waiting, ready, published.

If the addition `history` is installed, the last ten failed attempts and repairs are listed, the oldest first. With \
--json, they are in history[], also for each of destinations[]. Each has the fields at, event, error, attempt, \
duration_seconds, relay, destination, by and database_user.

Examples:
  posthaste show 01890a5d-ac96-774b-bcce-b302099a8057
  posthaste show order%2Epaid:7
  posthaste show --idempotency-key payment-42 --json | jq -r .payload";

pub(crate) fn run<'a>(outboxes: &'a Outboxes, args: Args, config: &'a Configuration) -> CommandFuture<'a> {
    Box::pin(async move {
        let sent_id = args.filter.sent_id()?;
        let mut search = Search::new(args.filter.into());
        if search.filter.ids.is_empty() && sent_id.is_some() {
            search.filter.idempotency_key.clone_from(&sent_id);
        }
        if search.filter.is_empty() {
            return Err(Failure::bad_input("no message is selected")
                .hint("give an ID, or a filter such as --idempotency-key"));
        }
        // A recent message is the most likely to be wanted, and a scan may time out.
        search.newest_first = true;
        let templates = config.routing.message_id_templates();
        let work = async |search: &Search, outbox: &Outbox, database: Database| {
            let mut search = search.clone();
            let tables = database.tables().readable().await?;
            // A message has at most one row in each table, so one more row reveals a second message.
            search.limit = tables.len() + 1;
            let page =
                find(&args.timeout.operations(&database), search, &SentIds::new(&outbox.name, &templates))
                    .await?;
            filter::report_cost(&page);
            let mut copies = BTreeMap::<_, Vec<_>>::new();
            page.messages.into_iter().for_each(|entry| copies.entry(entry.info.id).or_default().push(entry));
            let mut messages = Vec::new();
            for entries in copies.into_values() {
                messages.extend(Message::load(&database, entries).await?);
            }
            Ok(messages)
        };
        let search_all = async |search: &Search| {
            filter::in_each_outbox(outboxes, config, &search.filter, async |outbox: &Outbox, database| {
                work(search, outbox, database).await
            })
            .await
        };

        let mut batch = search_all(&search).await?;
        let is_found =
            batch.outcomes.iter().any(|it| it.result.as_ref().is_ok_and(|found| !found.is_empty()));
        if !is_found && sent_id.is_some() && !search.filter.ids.is_empty() {
            // An idempotency key can be a UUID too. It may need a scan, so it comes second.
            let mut by_key = search.clone();
            by_key.filter.ids.clear();
            by_key.filter.idempotency_key = sent_id;
            batch = search_all(&by_key).await?;
        }

        batch.print_failures("warning");
        let checked = batch.check();
        let mut results = batch.into_results();
        let is_searched = !results.is_empty();
        results.retain(|(_, messages)| !messages.is_empty());
        let (outbox, message) = match results.as_slice() {
            [] => {
                let not_found = not_found(&search.filter);
                return Err(match checked {
                    Err(failure) if is_searched => {
                        failure.hint(format!("in the others: {}", not_found.text()))
                    }
                    checked => checked.err().unwrap_or(not_found),
                });
            }
            [(outbox, messages)] if messages.len() == 1 => (outbox.as_deref(), &messages[0]),
            _ => {
                let names: Vec<_> = results.iter().filter_map(|(outbox, _)| outbox.as_ref()).collect();
                let found: Vec<_> =
                    results.iter().flat_map(|(_, messages)| messages).map(|it| &it.details).collect();
                let is_listed = |it: &&MessageDetails| {
                    search.filter.idempotency_key.is_none()
                        || it.idempotency_key == search.filter.idempotency_key
                };
                let listing = if found.iter().all(is_listed) {
                    search.filter.clone()
                } else {
                    Filter::by_ids(found.iter().map(|it| it.info.id))
                };
                let mut hint = format!("choose an id from `{}`", listing.command("list"));
                if names.len() > 1 {
                    hint = format!("add --outbox NAME, with one of: {}; or {hint}", name_list(&names, 20));
                }
                return Err(Failure::failed("more than one message matches").hint(hint));
            }
        };
        let mut output = Output::new();
        if args.json {
            output.json_of(outbox, &DetailsJson::new(message))?;
        } else {
            print(&mut output, outbox, message)?;
            message.histories.iter().try_for_each(|history| history.print(&mut output))?;
        }
        Ok(output.finish()?)
    })
}

async fn find(operations: &Operations, search: Search, sent_ids: &SentIds) -> Result<SearchPage, Failure> {
    let mut page = operations.search(&search).await?;
    sent_ids.extend(operations, &search, &mut page).await?;
    Ok(page)
}

struct Message {
    /// With fan-out, the details of the copy that has made the least progress.
    details: MessageDetails,
    /// The copies in branches.
    copies: Vec<Entry>,
    /// The destination of the copy that `details` describes.
    destination: Option<String>,
    /// One for each copy whose table keeps a history.
    histories: Vec<History>,
}

impl Message {
    /// Loads the details of a message from its search results. Returns `None` if it has just been deleted.
    async fn load(database: &Database, mut copies: Vec<Entry>) -> Result<Option<Self>, Failure> {
        let rank = |entry: &&Entry| match entry.info.state {
            State::Dead => 0,
            State::Waiting => 1,
            State::Ready => 2,
            State::Processed => 3,
        };
        let Some(Entry { info, destination, .. }) = copies.iter().min_by_key(rank) else { return Ok(None) };
        let tables = database.tables().readable().await?;
        // A message can have moved out of the outbox's own table meanwhile.
        let details = match tables.iter().skip(1).find(|table| table.destination() == destination.as_deref())
        {
            Some(table) => table.show(info.id).await?,
            None => database.admin.show(info.id).await?,
        };
        let Some(details) = details else { return Ok(None) };

        let mut histories = Vec::new();
        for table in &tables {
            let destination = table.destination().map(str::to_owned);
            if copies.iter().any(|copy| copy.destination == destination) {
                histories
                    .extend(table.history(info.id).await?.map(|entries| History { destination, entries }));
            }
        }

        let destination = destination.clone();
        copies.retain(|entry| entry.destination.is_some());
        Ok(Some(Self { details, copies, destination, histories }))
    }

    fn history_json(&self, destination: Option<&str>) -> Option<Vec<EntryJson<'_>>> {
        self.histories
            .iter()
            .find(|history| history.destination.as_deref() == destination)
            .map(History::to_json)
    }
}

#[derive(Serialize)]
struct CopyJson<'a> {
    #[serde(flatten)]
    info: InfoJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Vec<EntryJson<'a>>>,
}

#[derive(Serialize)]
struct DetailsJson<'a> {
    #[serde(flatten)]
    info: InfoJson<'a>,
    lane: u16,
    content_type: Option<&'a str>,
    headers: &'a BTreeMap<String, String>,
    idempotency_key: Option<&'a str>,
    blocked_by: Option<String>,
    #[serde(flatten)]
    payload: PayloadFields<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    destinations: Vec<CopyJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<Vec<EntryJson<'a>>>,
}

impl<'a> DetailsJson<'a> {
    fn new(found: &'a Message) -> Self {
        let message = &found.details;
        let copy = |entry: &'a Entry| CopyJson {
            info: InfoJson::of(entry),
            history: found.history_json(entry.destination.as_deref()),
        };
        Self {
            info: InfoJson::new(&message.info),
            lane: message.lane.0,
            content_type: message.content_type.as_deref(),
            headers: &message.headers,
            idempotency_key: message.idempotency_key.as_deref(),
            blocked_by: message.blocked_by.map(|id| id.to_string()),
            payload: PayloadFields::new(message.payload.as_deref()),
            destinations: found.copies.iter().map(copy).collect(),
            history: found.history_json(found.destination.as_deref()),
        }
    }
}

fn print(
    output: &mut Output,
    outbox: Option<&str>,
    Message { details: message, copies, .. }: &Message,
) -> std::io::Result<()> {
    let info = &message.info;
    let mut table = Table::new();
    outbox.into_iter().for_each(|name| table.field("outbox", name));
    table.field("id", info.id.to_string());
    let state = (state_word(info.state.as_str()).to_owned(), state_style(info.state));
    table.row(vec![("state".into(), Style::Faint), state]);
    for copy in copies {
        let name = copy.destination.as_deref().unwrap_or_default();
        let own = &copy.info;
        let attempts = (own.attempts > 0).then(|| format!("attempts: {}", own.attempts));
        let facts = [
            Some(state_word(own.state.as_str()).to_owned()),
            own.settled_at.map(timestamp),
            attempts,
            Some(remark(copy)),
        ];
        let facts: Vec<_> = facts.into_iter().flatten().filter(|fact| !fact.is_empty()).collect();
        table.row(vec![(format!("at {name}"), Style::Faint), (facts.join("; "), state_style(own.state))]);
    }
    if let Some(id) = message.blocked_by {
        table.field("blocked by", format!("{id}, an earlier message of its key"));
    }
    table.field("event type", &info.event_type);
    table.field("key", key_text(info));
    table.field("attempts", info.attempts.to_string());
    table.field("enqueued", timestamp(info.enqueued_at));
    let optional = [
        ("next attempt", info.next_attempt_at.map(timestamp)),
        ("settled", info.settled_at.map(timestamp)),
        ("last error", info.last_error.clone()),
        ("idempotency key", message.idempotency_key.clone()),
        ("content type", message.content_type.clone()),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            table.field(name, value);
        }
    }
    table.field("lane", message.lane.0.to_string());
    for (name, value) in &message.headers {
        table.field("header", format!("{name}: {value}"));
    }
    table.field("payload", payload_summary(message));
    output.table(&table)?;
    match message.payload.as_deref().map(std::str::from_utf8) {
        Some(Ok(text)) if !text.is_empty() => {
            output.line("")?;
            text.lines().try_for_each(|line| output.line(line))
        }
        _ => Ok(()),
    }
}

fn payload_summary(message: &MessageDetails) -> String {
    match message.payload.as_deref() {
        None => "none (a tombstone)".into(),
        Some([]) => "empty".into(),
        Some(bytes) if std::str::from_utf8(bytes).is_ok() => format!("{} bytes:", bytes.len()),
        Some(bytes) => format!("{} bytes (not UTF-8); --json shows them as base64", bytes.len()),
    }
}
