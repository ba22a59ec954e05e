//! Combines the registries of several outboxes. The text format allows each family and each label set only once.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use posthaste::internal::text::is_invisible;
use prometheus_client::encoding::prometheus_text;
use prometheus_client::registry::Registry;

/// The families, in the order in which they first appeared.
#[derive(Default)]
pub(super) struct Exposition {
    families: Vec<Family>,
    by_help: HashMap<String, usize>,
}

#[derive(Default)]
struct Family {
    comments: Vec<String>,
    /// The name with its labels, and the value.
    samples: Vec<(String, String)>,
    by_series: HashMap<String, usize>,
}

impl Exposition {
    pub(super) fn add(&mut self, registry: &Registry) -> fmt::Result {
        let (mut text, mut index) = (String::new(), 0);
        prometheus_text::encode(&mut text, registry)?;
        for line in text.lines() {
            if line.starts_with("# HELP ") {
                index = *self.by_help.entry(line.to_owned()).or_insert(self.families.len());
                self.families.resize_with(self.by_help.len(), Family::default);
            }
            self.families.get_mut(index).ok_or(fmt::Error)?.add(&escape_invisible(line));
        }
        Ok(())
    }
}

/// Makes the value of each label [printable](crate::escape::printable). The format allows control characters, but they would reach terminals and
/// alerts.
fn escape_invisible(line: &str) -> Cow<'_, str> {
    if !line.contains(|character| character == '\\' || is_invisible(character)) {
        return line.into();
    }
    let (mut safe, mut characters) = (String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('n') => safe.push_str(r"\\n"),
                escaped => safe.extend(['\\'].into_iter().chain(escaped)),
            },
            _ if is_invisible(character) => safe.extend(['\\'].into_iter().chain(character.escape_default())),
            _ => safe.push(character),
        }
    }
    safe.into()
}

impl Family {
    fn add(&mut self, line: &str) {
        match line.rsplit_once(' ').filter(|_| !line.starts_with('#')) {
            Some((series, value)) => {
                let index = *self.by_series.entry(series.to_owned()).or_insert(self.samples.len());
                match self.samples.get_mut(index) {
                    Some((_, earlier)) => {
                        let number = |text: &str| text.parse().unwrap_or(f64::NAN);
                        *earlier = combine(series, number(earlier), number(value)).to_string();
                    }
                    None => self.samples.push((series.to_owned(), value.to_owned())),
                }
            }
            None if self.comments.iter().any(|comment| comment == line) => {}
            None => self.comments.push(line.to_owned()),
        }
    }
}

/// The value of a series that two outboxes share: the sum of counts, and otherwise the worse one, so that alerts still fire.
fn combine(series: &str, first: f64, second: f64) -> f64 {
    let name = series.split('{').next().unwrap_or_default();
    let ends_with = |endings: &[&str]| endings.iter().any(|ending| name.ends_with(ending));
    if ends_with(&["_ready", "_listening", "_lease_seconds", "_relays", "_limit", "_shared"]) {
        first.min(second)
    } else if ends_with(&["_seconds", "_capped", "_paused", "_standby", "_state"]) {
        first.max(second)
    } else {
        first + second
    }
}

impl fmt::Display for Exposition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Family { comments, samples, .. } in &self.families {
            comments.iter().try_for_each(|comment| writeln!(f, "{comment}"))?;
            samples.iter().try_for_each(|(series, value)| writeln!(f, "{series} {value}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::gauge::ConstGauge;

    use super::*;

    #[test]
    fn labels_have_no_invisible_characters_and_stay_unique() {
        let mut exposition = Exposition::default();
        for label in ["a\n\r\u{1b}\u{202e}\"é", r#"a\n\r\u{1b}\u{202e}"é"#] {
            let mut registry = Registry::with_labels(std::iter::once(("outbox".into(), label.into())));
            registry.register("queued", "Help", ConstGauge::new(1));
            exposition.add(&registry).unwrap();
        }
        let text = exposition.to_string();
        assert_eq!(text.lines().last(), Some(r#"queued{outbox="a\\n\\r\\u{1b}\\u{202e}\"é"} 2"#));
        assert_eq!(text.lines().count(), 3, "{text}");
    }

    #[test]
    fn a_shared_series_has_the_sum_or_the_worse_value() {
        let mut exposition = Exposition::default();
        for (label, value) in [("other", 2), ("a b", 9), ("other", 5)] {
            let labels = std::iter::once(("outbox".into(), label.into()));
            let mut registry = Registry::with_prefix_and_labels("posthaste", labels);
            for name in ["queued", "relays", "oldest_ready_age_seconds"] {
                registry.register(name, "Help", ConstGauge::new(value));
            }
            exposition.add(&registry).unwrap();
        }
        let text = exposition.to_string();
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        let values: Vec<_> = samples.filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(values, ["7", "9", "2", "9", "5", "9"], "{text}");
    }
}
