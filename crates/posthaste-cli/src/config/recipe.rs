//! Builds a destination from its settings and files: once for all outboxes, or for each one if a file name has `{outbox}`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use posthaste_connect::pasted::unquote;
use posthaste_connect::preview::Preview;
use posthaste_connect::{Parameters, Secret};

use crate::destinations::{self, Config, Kind, Spec};
use crate::failure::Failure;

const OUTBOX: &str = "{outbox}";

/// The settings of a destination's publisher.
#[derive(Clone)]
pub(crate) struct Recipe {
    pub(crate) kind: &'static Kind,
    /// The table in the configuration, if the destination has a name.
    pub(super) location: Option<String>,
    pub(super) to: String,
    pub(super) url_file: Option<PathBuf>,
    pub(super) settings: Vec<(String, String)>,
    pub(super) publish_timeout: Duration,
}

fn is_template((key, value): &(String, String)) -> bool {
    key.ends_with("_file") && !key.contains('.') && value.contains(OUTBOX)
}

impl Recipe {
    /// Whether each outbox has files of its own, and so needs its own publisher.
    pub(crate) fn is_per_outbox(&self) -> bool {
        self.settings.iter().any(is_template)
    }

    /// Validates the destination and reads the files that it names, without connecting. Its publisher reloads them when
    /// they change.
    pub(crate) fn configure(self) -> Result<Box<dyn Config>, Failure> {
        let Self { kind, location, to, url_file, settings, publish_timeout } = self;
        let mut parameters = Parameters::default();
        settings.iter().for_each(|(key, value)| parameters.push(key, value));
        destinations::reloading(move || {
            let url = url_file.as_deref().map_or_else(|| Ok(to.clone()), |path| read_url(path, kind))?;
            let spec = Spec::new(unquote(&url), parameters.clone(), publish_timeout);
            let config =
                (kind.configure)(spec).map_err(|error| location.iter().fold(error.into(), Failure::at))?;
            Ok(destinations::with_secret_warnings(config, kind, parameters.clone()))
        })
    }

    /// As [`configure`](Self::configure), with the files of an outbox.
    pub(crate) fn configure_for(&self, outbox: &str) -> Result<Box<dyn Config>, Failure> {
        self.for_outbox(outbox)?.configure()
    }

    /// Validates the settings that decide where the messages of an outbox go.
    pub(super) fn preview(&self, outbox: &str) -> Result<Preview, Failure> {
        let own = if self.is_per_outbox() { &self.for_outbox(outbox)? } else { self };
        let parameters = own.settings.iter().map(|(key, value)| (key.as_str(), value)).collect();
        let spec = Spec::new(unquote(&self.to), parameters, self.publish_timeout);
        (self.kind.preview)(spec).map_err(|error| self.location.iter().fold(error.into(), Failure::at))
    }

    fn for_outbox(&self, outbox: &str) -> Result<Self, Failure> {
        // Whoever can create a schema chooses this name, so it must not be able to point to another directory.
        if outbox.contains(['/', '\\']) || outbox.contains("..") || outbox == "." {
            let text = format!("the outbox name {outbox:?} cannot be part of a file name");
            return Err(Failure::bad_input(text).hint("rename it, or give it a name in [outboxes.NAME]"));
        }
        let mut own = self.clone();
        for (_, path) in own.settings.iter_mut().filter(|setting| is_template(setting)) {
            *path = path.replace(OUTBOX, outbox);
        }
        Ok(own)
    }

    /// Validates as much as is possible without the files of an outbox.
    pub(crate) fn check_without_outbox(&self) -> Result<(), Failure> {
        let (omitted, settings): (Vec<_>, _) = self.settings.iter().cloned().partition(is_template);
        let is_omitted =
            |text: &str| omitted.iter().any(|(key, _)| text.contains(key.trim_end_matches("_file")));
        match (Self { settings, ..self.clone() }).configure() {
            Err(failure) if !is_omitted(&failure.text()) => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Reads a destination's URL from a file. The kind must not change, because the other settings are specific to it.
fn read_url(path: &Path, kind: &Kind) -> Result<String, Failure> {
    let url = Secret::from_file(path)?.expose().to_owned();
    let name = path.display().to_string();
    match destinations::find_kind(&url, &name)?.name {
        _ if url.contains('\n') => Err(Failure::bad_input(format!("{name} has more than one line"))),
        other if other != kind.name => Err(Failure::bad_input(format!(
            "a change from {} to {other} in {name} needs a restart",
            kind.name
        ))),
        _ => Ok(url),
    }
}
