//! Suggestions for misspelled names.

use strsim::damerau_levenshtein as distance;

/// Edit distance takes quadratic time, so only the start of a long name is compared.
const MAX_COMPARED_BYTES: usize = 256;
const MAX_EDITS: usize = 3;

/// The most similar known name, if one is similar enough. In `table.name`, the name matters more than the table.
pub(crate) fn nearest<'a>(unknown: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let (table, name) = split(&unknown[..unknown.floor_char_boundary(MAX_COMPARED_BYTES)]);
    let ranked = known.into_iter().filter_map(|known| {
        let (known_table, known_name) = split(known);
        let rank = 2 * edits(name, known_name)? + usize::from(table != known_table);
        Some(((rank, distance(table, known_table)), known))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, known)| known)
}

/// The edit distance, ignoring case, if it is at most one per three characters. Leading words that both names share,
/// such as `POSTHASTE_`, do not count as similarity. A name that only lacks its last words is similar too.
fn edits(unknown: &str, known: &str) -> Option<usize> {
    let [unknown, known] = [unknown, known].map(|name| name.to_lowercase().replace('-', "_"));
    if known.strip_prefix(&unknown).is_some_and(|rest| rest.starts_with('_')) {
        return Some(MAX_EDITS);
    }
    let words = unknown.split_inclusive('_').zip(known.split_inclusive('_'));
    let shared: usize = words.take_while(|(a, b)| a == b).map(|(word, _)| word.chars().count()).sum();
    let length = unknown.chars().count().max(known.chars().count()) - shared;
    let limit = if length < 2 { 0 } else { (length / 3).clamp(1, MAX_EDITS) };
    Some(distance(&unknown, &known)).filter(|edits| *edits <= limit)
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('.').unwrap_or(("", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_found() {
        let known = ["lease", "retain", "max_attempts"];
        assert_eq!(nearest("leese", known), Some("lease"));
        assert_eq!(nearest("max_atempts", known), Some("max_attempts"));
        assert_eq!(nearest("lease", ["relay.to", "relay.lease"]), Some("relay.lease"));
        assert_eq!(nearest("relya.name", ["http.name", "relay.name"]), Some("relay.name"));
        assert_eq!(nearest("MAX-ATTEMPTS", known), Some("max_attempts"));
    }

    #[test]
    fn a_distant_name_is_not_suggested() {
        let known = ["a", "relay.lease", "relay.to", "POSTHASTE_TO", "POSTHASTE_TABLE"];
        for unknown in ["", "x", "banana", "relay.zzz", "POSTHASTE_FOO", "POSTHASTE_COLOUR"] {
            assert_eq!(nearest(unknown, known), None, "{unknown}");
        }
    }
}
