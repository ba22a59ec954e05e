//! Chooses the outboxes that a command works on.

use super::named::own_table;
use super::outbox::{Outbox, is_same_table};
use super::set::Outboxes;
use crate::config::{Configuration, nearest};
use crate::database::Target;
use crate::failure::{Failure, warn};
use crate::output::name_list;

/// Errors list at most this many names.
pub(super) const MAX_LISTED: usize = 40;

/// Which of several outboxes a command works on, unless `--outbox` or `--table` selects one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The command opens no configured outbox.
    OwnTables,
    /// The command needs exactly one outbox.
    One,
    /// The command changes data, and so needs one outbox or `--all-outboxes`.
    Changes { all: bool },
    /// The command reads all outboxes. If only one can exist, the results are not labelled with its name.
    Reads,
    /// The command works on all outboxes.
    Set,
    /// The command checks the settings of all outboxes without connecting, even if one is selected.
    Configuration,
}

/// The option of the commands that change something.
#[derive(Debug, clap::Args)]
pub(crate) struct AllOutboxes {
    /// Work on all configured outboxes.
    ///
    /// These are the outboxes that match --outboxes, and those in the configuration file. A failure in one outbox does
    /// not stop the work on the others.
    #[arg(long)]
    all_outboxes: bool,
}

impl AllOutboxes {
    pub(crate) fn reach(&self) -> Reach {
        Reach::Changes { all: self.all_outboxes }
    }
}

/// Refuses a selection that contradicts `--all-outboxes`.
pub(crate) fn check_flags(reach: Reach, config: &Configuration) -> Result<(), Failure> {
    let other = match reach {
        Reach::Changes { all: true } if config.outbox.is_some() => "--outbox or POSTHASTE_OUTBOX",
        Reach::Changes { all: true }
            if config.has_outboxes() && config.sources.is_on_command_line("table") =>
        {
            "--table"
        }
        _ => return Ok(()),
    };
    Err(Failure::bad_input(format!("--all-outboxes cannot be used with {other}")).hint("remove one of them"))
}

/// The only outbox that a command works on, or `None` if it works on all.
pub(crate) async fn one(
    outboxes: &Outboxes,
    reach: Reach,
    config: &Configuration,
) -> Result<Option<Outbox>, Failure> {
    if reach == Reach::Configuration {
        return Ok(None);
    }
    let is_alone = outboxes.names().len() == 1 && !outboxes.has_patterns();
    match (requested(outboxes, config).await?, reach) {
        (None, Reach::One | Reach::Changes { all: false }) => {
            implied(outboxes, reach, config).await.map(Some)
        }
        (None, Reach::Reads) if is_alone => implied(outboxes, reach, config).await.map(Some),
        (requested, _) => Ok(requested),
    }
}

/// The outbox that `--outbox` or a command-line `--table` selects. Without either, there is none.
async fn requested(outboxes: &Outboxes, config: &Configuration) -> Result<Option<Outbox>, Failure> {
    let is_explicit = |option| config.sources.is_on_command_line(option);
    match &config.outbox {
        Some(_) if is_explicit("table") && is_explicit("outbox") => {
            Err(Failure::bad_input("--outbox and --table cannot be used together").hint("remove one of them"))
        }
        _ if is_explicit("table") => by_table(outboxes, config).map(Some),
        Some(name) => by_name(outboxes, name).await.map(Some),
        None => Ok(None),
    }
}

/// The outbox for a command that needs one and was given none. It is implied if no other can exist.
async fn implied(outboxes: &Outboxes, reach: Reach, config: &Configuration) -> Result<Outbox, Failure> {
    let mut names = outboxes.names();
    if let ([only], false) = (names.as_slice(), outboxes.has_patterns()) {
        let outbox = by_name(outboxes, only).await?;
        let on_server = Target { url: outboxes.server.url.clone(), ..outbox.target.clone() };
        if has_explicit_url(config)
            && on_server.url != outbox.target.url
            && !is_same_table(&on_server, &outbox.target)
        {
            let text = format!("the command line names another database than that of the outbox {only}");
            return Err(Failure::bad_input(text).hint(format!(
                "add --outbox {only} for that outbox, or --table for a table in this database"
            )));
        }
        return Ok(outbox);
    }
    match outboxes.find().await {
        Ok(matches) if !matches.existing.is_empty() => {
            names.extend(matches.existing.into_iter().map(|it| it.name));
        }
        _ if outboxes.has_patterns() => {
            names.push(format!("a table that matches {}", outboxes.pattern_list()));
        }
        _ => {}
    }
    let (text, all) = match reach {
        Reach::One => ("this command works on one outbox, and none is selected", ""),
        _ => ("this command changes an outbox, and none is selected", "--all-outboxes or "),
    };
    Err(Failure::bad_input(text)
        .hint(format!("add {all}--outbox NAME, with one of: {}", name_list(&names, MAX_LISTED))))
}

fn has_explicit_url(config: &Configuration) -> bool {
    ["database_url", "database_url_file"].iter().any(|option| config.sources.is_on_command_line(option))
}

/// Checks the name of `--outbox` without connecting.
pub(crate) fn check_name(outboxes: &Outboxes, name: &str) -> Result<(), Failure> {
    let names = outboxes.names();
    if names.iter().any(|known| known == name) || could_match(outboxes, name) {
        return Ok(());
    }
    Err(unknown(outboxes, name, &names))
}

/// Whether the name can be taken as a table of the global database. Without any configured outboxes, this lets a
/// command that was printed for a discovered one run with only the database URL.
fn could_match(outboxes: &Outboxes, name: &str) -> bool {
    if outboxes.named.is_empty() && outboxes.invalid.is_empty() && !outboxes.has_patterns() {
        return name == outboxes.server.table || name.contains('.');
    }
    outboxes.patterns.iter().any(|pattern| pattern.matches_name(name))
}

/// The outbox of `[outboxes.NAME]`, or the reason why it cannot be loaded.
fn configured(outboxes: &Outboxes, name: &str) -> Option<Result<Outbox, Failure>> {
    let invalid = outboxes.invalid.iter().find(|(invalid, _)| invalid == name);
    let named = outboxes.named.iter().find(|outbox| outbox.name == name);
    named.cloned().map(Ok).or_else(|| invalid.map(|(_, failure)| Err(failure.clone())))
}

async fn by_name(outboxes: &Outboxes, name: &str) -> Result<Outbox, Failure> {
    if let Some(result) = configured(outboxes, name) {
        return result;
    }
    let mut names = outboxes.names();
    match outboxes.find().await {
        Ok(matches) if outboxes.has_patterns() => {
            if let Some(result) = matches.configured.get(name).and_then(|name| configured(outboxes, name)) {
                return result;
            }
            let mut all = matches.existing.iter().chain(&matches.missing);
            if let Some(outbox) = all.find(|outbox| outbox.name == name || outbox.target.table == name) {
                return Ok(outbox.clone());
            }
            if let Some((_, failure)) = matches.unusable.into_iter().find(|(unusable, _)| unusable == name) {
                return Err(failure.at(name));
            }
            names.extend(matches.existing.into_iter().map(|outbox| outbox.name));
        }
        // The command reports an unavailable database itself, waits for it, or needs none.
        _ if could_match(outboxes, name) => {
            let target = Target { table: name.to_owned(), ..outboxes.server.clone() };
            return Ok(Outbox { name: name.to_owned(), target });
        }
        _ => {}
    }
    Err(unknown(outboxes, name, &names))
}

fn unknown(outboxes: &Outboxes, name: &str, names: &[String]) -> Failure {
    // `nearest` gives little weight to the part before a dot, but here that is usually the part that differs.
    let flat: Vec<_> = names.iter().map(|name| name.replace('.', "_")).collect();
    let nearest = nearest(&name.replace('.', "_"), flat.iter().map(String::as_str));
    let listed = name_list(names, MAX_LISTED);
    let hint = match flat.iter().position(|flat| Some(flat.as_str()) == nearest) {
        Some(index) => format!("the nearest outbox is {}; the outboxes are: {listed}", names[index]),
        None if !names.is_empty() => format!("the outboxes are: {listed}"),
        None if outboxes.has_patterns() => format!("its name must match {}", outboxes.pattern_list()),
        None => {
            "no outboxes are configured; pass the relay's --config or --outboxes, or use --table".to_owned()
        }
    };
    Failure::bad_input(format!("there is no outbox {name:?}")).hint(hint)
}

/// The named outbox that has the table of `--table`, or else that table in the global database.
fn by_table(outboxes: &Outboxes, config: &Configuration) -> Result<Outbox, Failure> {
    let server = &outboxes.server;
    let is_explicit = |option| config.sources.is_on_command_line(option);
    let with_table = |target: &Target, table: &str| Target { table: table.to_owned(), ..target.clone() };
    let is_selected = |target: &Target| {
        target.table == server.table || is_same_table(target, &with_table(target, &server.table))
    };
    let mut candidates: Vec<_> = outboxes.named.iter().filter(|it| is_selected(&it.target)).collect();
    let is_on_server = |outbox: &&Outbox| outbox.target.url == server.url;
    if has_explicit_url(config) || candidates.iter().any(is_on_server) {
        candidates.retain(is_on_server);
    } else if let Some((_, failure)) = outboxes.invalid.iter().find(|(name, _)| {
        own_table(name, &outboxes.sources).is_some_and(|table| is_selected(&with_table(server, table)))
    }) {
        return Err(failure.clone());
    }
    match candidates.as_slice() {
        [] => {
            if is_explicit("outboxes") && !could_match(outboxes, &server.table) {
                warn(&format!("--outboxes is ignored, because --table selects {}", server.table));
            }
            Ok(Outbox { name: server.table.clone(), target: server.clone() })
        }
        // Keep the spelling of `--table`: with the user's `search_path`, it can mean a table in another schema.
        [only] => Ok(Outbox { name: only.name.clone(), target: with_table(&only.target, &server.table) }),
        several => {
            let names: Vec<_> = several.iter().map(|outbox| &outbox.name).collect();
            Err(Failure::bad_input(format!("several outboxes have the table {}", server.table))
                .hint(format!("use --outbox NAME instead, with one of: {}", name_list(&names, MAX_LISTED))))
        }
    }
}
