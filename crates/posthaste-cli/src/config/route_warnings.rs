//! Finds the routes that can match no message.

use posthaste::Finding;

use super::routes::{OUTBOX, Route, Routes};

const CHECK: &str = "routes";

impl Routes {
    /// Describes each route that an earlier one hides completely.
    pub(crate) fn hidden(&self) -> Vec<Finding> {
        let describe = |(route, number): (&Route, usize)| {
            let (first, earlier) = self
                .candidates(route.outbox.as_deref().unwrap_or_default())
                .map(|(index, earlier)| (index + 1, earlier))
                .take_while(|(first, _)| *first < number)
                .find(|(_, earlier)| hides(earlier, route))?;
            let message = format!(
                "route {number} (to {}) never applies, because route {first} (to {}) matches all its messages first",
                route.to.join(", "),
                earlier.to.join(", "),
            );
            let others = route.to.iter().filter(|to| !earlier.to.contains(to));
            let both: Vec<_> = earlier.to.iter().chain(others).collect();
            let fix = if both.len() == earlier.to.len() && includes(route, earlier) {
                format!("remove route {number}")
            } else if includes(route, earlier) {
                format!("to send the messages to each of them, write one route with `to = {both:?}`")
            } else {
                format!(
                    "move it before route {first}; there, `to = {both:?}` would send its messages to each of them"
                )
            };
            Some(Finding::warning(CHECK, message, fix))
        };
        self.iter().zip(1..).filter_map(describe).collect()
    }

    /// Describes each route whose `outbox` matches none of these names, and no name that these patterns could find.
    pub(crate) fn unmatched(&self, names: &[String], patterns: &[&str]) -> Vec<Finding> {
        let describe = |((route, matched), number): ((&Route, Vec<&String>), usize)| {
            let wanted = route.outbox.as_ref()?;
            // SQLite ignores the case of a pattern.
            let may_find = |pattern: &&str| {
                overlap(&wanted.to_lowercase(), &pattern.replace(['"', '`'], "").to_lowercase())
            };
            if !matched.is_empty() || patterns.iter().any(may_find) {
                return None;
            }
            let longer = format!("{wanted}.*");
            let known = names.iter().map(String::as_str).chain(patterns.iter().copied());
            let fix = match known.clone().find(|name| overlap(&longer, name)).or(known.clone().next()) {
                Some(name) if overlap(&longer, name) => {
                    format!("a name includes the table, as in {name}; write `outbox = {longer:?}`")
                }
                Some(name) => format!("it must match the whole name of an outbox, such as {name}"),
                None => "it must match the whole name of an outbox".to_owned(),
            };
            let message = format!(
                "route {number} (to {}) does not apply, because `outbox = {wanted:?}` matches no outbox",
                route.to.join(", ")
            );
            Some(Finding::warning(CHECK, message, fix))
        };
        self.with_outboxes(names).into_iter().zip(1..).filter_map(describe).collect()
    }

    /// Describes the routes that are skipped because `{outbox}` expands to an undefined destination.
    ///
    /// A route is reported if its other destinations miss an outbox's messages as a result. If `names` has all outboxes
    /// (`are_all`), a route that is skipped for each of them is also reported.
    pub(crate) fn skipped(&self, names: &[String], are_all: bool) -> Vec<Finding> {
        let describe = |((route, matched), number): ((&Route, Vec<&String>), usize)| {
            if route.to.iter().all(|to| !to.contains(OUTBOX)) {
                return None;
            }
            let (skipped, applied): (Vec<_>, Vec<_>) =
                matched.into_iter().partition(|name| self.apply(route, name).is_none());
            let is_left_out = |name: &&&String| {
                let routes: Vec<_> = self.resolve(name).collect();
                let reaches = |to| routes.iter().any(|other| other.to.contains(to) && includes(other, route));
                !route.to.iter().filter(|to| !to.contains(OUTBOX)).all(reaches)
            };
            let name = skipped
                .iter()
                .find(is_left_out)
                .or(skipped.first().filter(|_| are_all && applied.is_empty()))?;
            let missing =
                route.to.iter().map(|to| to.replace(OUTBOX, name)).find(|to| !self.is_defined(to))?;
            let message = format!(
                "route {number} (to {}) is skipped for the outbox {name}, because there is no destination {missing}",
                route.to.join(", ")
            );
            Some(Finding::warning(
                CHECK,
                message,
                "define that destination, or add a later route for this outbox",
            ))
        };
        self.with_outboxes(names).into_iter().zip(1..).filter_map(describe).collect()
    }
}

/// Whether `earlier` takes every message that `later` matches. A route with `{outbox}` is skipped for some outboxes, so
/// it hides only routes that have the same destination.
fn hides(earlier: &Route, later: &Route) -> bool {
    earlier.to.iter().all(|to| !to.contains(OUTBOX) || later.to.contains(to)) && includes(earlier, later)
}

/// Whether `wide` matches every message that `narrow` matches.
fn includes(wide: &Route, narrow: &Route) -> bool {
    let field = |wide: &Option<String>, narrow: &Option<String>, any| {
        wide.as_ref()
            .is_none_or(|wide| covers(wide, narrow.as_deref().filter(|it| *it != "*").unwrap_or(any)))
    };
    // Only the aggregate type can be empty.
    field(&wide.outbox, &narrow.outbox, "?*")
        && field(&wide.event_type, &narrow.event_type, "?*")
        && field(&wide.aggregate_type, &narrow.aggregate_type, "*")
        && wide.headers.iter().all(|(name, wide)| {
            narrow
                .headers
                .iter()
                .any(|(other, narrow)| name.eq_ignore_ascii_case(other) && covers(wide, narrow))
        })
}

/// Whether the pattern `wide` matches every text that `narrow` matches.
fn covers(wide: &str, narrow: &str) -> bool {
    align(wide, narrow, false, |wide, narrow| narrow != '*' && (wide == '?' || wide == narrow))
}

/// Whether some text matches both patterns.
fn overlap(a: &str, b: &str) -> bool {
    align(a, b, true, |a, b| a == '?' || b == '?' || a == b)
}

/// Whether two patterns can be aligned from start to end, with `pairs` comparing single characters. An asterisk in `a`
/// matches any part of `b`. If `is_mutual`, an asterisk in `b` also matches any part of `a`.
fn align(a: &str, b: &str, is_mutual: bool, pairs: impl Fn(char, char) -> bool) -> bool {
    // Most patterns differ before their first wildcard.
    let is_literal = |byte| !matches!(byte, b'*' | b'?');
    let mut literals = a.bytes().zip(b.bytes()).take_while(|&(a, b)| is_literal(a) && is_literal(b));
    if literals.any(|(a, b)| a != b) {
        return false;
    }

    // `*?` and `?*` are the same pattern.
    let normal = |text: &str| {
        let mut chars: Vec<_> = text.chars().collect();
        chars.split_mut(|it| !"*?".contains(*it)).for_each(|run| run.sort_unstable_by_key(|it| *it == '*'));
        chars
    };
    let a = normal(a);
    let b = normal(b);
    // Whether the first `i` of `a` and the first `j` of `b` can be consumed, for the current `i`.
    let mut reached: Vec<_> = (0..=b.len()).map(|j| j == 0).collect();
    for i in 0..=a.len() {
        let mut next = vec![false; b.len() + 1];
        for j in 0..=b.len() {
            let left = a.get(i).copied();
            let right = b.get(j).copied();
            if !reached[j] {
                continue;
            }
            if left == Some('*') || is_mutual && right == Some('*') {
                next[j] = true;
                reached.iter_mut().skip(j + 1).take(1).for_each(|it| *it = true);
            } else if left.zip(right).is_some_and(|(left, right)| pairs(left, right)) {
                next[j + 1] = true;
            }
        }
        if i < a.len() {
            reached = next;
        }
    }
    reached[b.len()]
}

#[cfg(test)]
mod tests {
    use posthaste::Glob;

    use super::*;

    fn words(letters: &str, longest: usize) -> Vec<String> {
        let mut all = vec![String::new()];
        for length in 0..longest {
            let stems: Vec<_> = all.iter().filter(|it| it.len() == length).cloned().collect();
            all.extend(
                stems.iter().flat_map(|stem| letters.chars().map(move |letter| format!("{stem}{letter}"))),
            );
        }
        all
    }

    #[test]
    fn comparisons_of_patterns_agree_with_the_texts_that_they_match() {
        let patterns = words("ab*?", 3);
        let texts = words("abc", 6);
        let matches: Vec<Vec<_>> = patterns
            .iter()
            .map(Glob::new)
            .map(|glob| texts.iter().map(|text| glob.matches(text)).collect())
            .collect();
        for (a, of_a) in patterns.iter().zip(&matches) {
            for (b, of_b) in patterns.iter().zip(&matches) {
                assert_eq!(overlap(a, b), of_a.iter().zip(of_b).any(|(a, b)| *a && *b), "{a} {b}");
                assert!(!covers(a, b) || of_a.iter().zip(of_b).all(|(a, b)| *a || !*b), "{a} {b}");
            }
            assert!(covers(a, a) && covers("*", a), "{a}");
        }
        for (wide, narrow) in
            [("order.*", "order.paid"), ("*.paid", "or?er.paid"), ("?*", "*?"), ("o*", "order.*.x")]
        {
            assert!(covers(wide, narrow), "{wide} {narrow}");
        }
    }
}
