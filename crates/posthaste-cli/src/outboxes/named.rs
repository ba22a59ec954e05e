//! The outboxes of `[outboxes.NAME]`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use posthaste_connect::pool::read_url;

use super::outbox::{Outbox, identity, url};
use crate::config::{Sources, outbox_key};
use crate::database::{DatabaseUrl, Target, has_password};
use crate::failure::Failure;

/// Builds an outbox from its own settings, with `server` as their defaults.
pub(super) fn load(name: &str, server: &Target, sources: &Sources) -> Result<Outbox, Failure> {
    let value = |key: &str| sources.get(&outbox_key(name, key)).map(|value| value.text.clone());
    let secret = |key: &str| {
        let from_file = sources.secret(&outbox_key(name, key), &outbox_key(name, &format!("{key}_file")))?;
        Ok::<_, Failure>(from_file.or_else(|| value(key)))
    };
    let file = |key: &str| sources.file(&outbox_key(name, key));
    let mut target = server.clone();
    if let Some(url) = secret("url")? {
        target.credentials.url_file = file("url_file").map(PathBuf::from);
        target.credentials.password_command.take_if(|_| has_password(&url));
        target.url = Some(url);
    }
    let is_sqlite = matches!(url(&target), Some(DatabaseUrl::Sqlite(_)));
    let key = outbox_key(name, "password_command");
    let inherited =
        target.credentials.password_command.take().filter(|_| !is_sqlite && !sources.is_empty(&key));
    target.credentials.password_command = sources.parse(&key)?.or(inherited);
    if target.url.is_none() {
        return Err(Failure::bad_input(format!("outboxes.{name} has no `url`"))
            .hint("set `url` or `url_file` for this outbox, or in [database] for all of them"));
    }
    target.table = value("table").unwrap_or(target.table);
    target.settings.listen.listen_url = secret("listen_url")?;
    target.settings.listen.listen_url_file = file("listen_url_file").map(str::to_owned);
    target.settings.listen.no_listen = value("no_listen").is_some_and(|text| text == "true");
    if target.settings.listen.url().is_some()
        && url(&target).is_some_and(|url| !matches!(url, DatabaseUrl::Postgres(_)))
    {
        return Err(
            Failure::bad_input(format!("outboxes.{name}.listen_url is for PostgreSQL")).hint("remove it")
        );
    }
    Ok(Outbox { name: name.to_owned(), target })
}

/// The table that an outbox sets itself, which is known even if its other settings cannot be loaded.
pub(super) fn own_table<'a>(name: &str, sources: &'a Sources) -> Option<&'a str> {
    let key = outbox_key(name, "table");
    sources.get(&key).filter(|_| sources.is_set(&key)).map(|table| table.text.as_str())
}

/// Whether a URL file of an outbox is missing, empty or otherwise unusable.
pub(super) fn lacks_file(name: &str, sources: &Sources) -> bool {
    let files = ["url_file", "listen_url_file"].map(|key| sources.file(&outbox_key(name, key)));
    files.into_iter().flatten().any(|path| read_url(Path::new(path)).is_err())
}

/// Rejects two names for one table.
pub(super) fn check_distinct<'a>(outboxes: impl Iterator<Item = &'a Outbox>) -> Result<(), Failure> {
    let mut seen = BTreeMap::new();
    for Outbox { name, target } in outboxes {
        if let Some(other) = identity(target, None).and_then(|identity| seen.insert(identity, name)) {
            let text = format!("the outboxes {other} and {name} are the same table, {:?}", target.table);
            return Err(
                Failure::bad_input(text).hint("give one of them another `table` or `url`, or remove it")
            );
        }
    }
    Ok(())
}
