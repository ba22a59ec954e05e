//! Recognizes the engines that only speak MySQL's protocol.

use posthaste::internal::other_engine::OtherEngine;

const VITESS: OtherEngine = OtherEngine::unsuitable(
    "Vitess (or PlanetScale)",
    "it ignores wait_timeout, which frees the locks of a frozen relay, and its shards share no sequence or snapshot",
);
const TIDB: OtherEngine = OtherEngine::unsuitable(
    "TiDB",
    "each node has its own range of ids, which breaks the order within a key, and it lacks the shared locks that fence a relay",
);

const KNOWN: &[(&str, OtherEngine)] = &[
    ("vitess", VITESS),
    ("planetscale", VITESS),
    ("tidb", TIDB),
    ("oceanbase", OtherEngine::untested("OceanBase")),
    ("singlestore", OtherEngine::untested("SingleStore")),
    ("memsql", OtherEngine::untested("SingleStore")),
    ("dolt", OtherEngine::untested("Dolt")),
    ("proxysql", OtherEngine::untested("ProxySQL")),
];

/// The engine with this version and this `version_comment`.
pub(super) fn recognize(version: &str, comment: &str) -> Option<OtherEngine> {
    // An operator can give Vitess any version. Its comment then still has this form.
    if comment.starts_with("Version: ") && comment.contains("(Git revision ") {
        return Some(VITESS);
    }
    OtherEngine::recognize(&format!("{version} {comment}"), KNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engines_are_recognized_by_their_version_or_comment() {
        for (version, comment, expected) in [
            ("8.0.31-Vitess", "", Some(VITESS)),
            ("8.0.23-PlanetScale", "", Some(VITESS)),
            ("8.0.22", "Version: 10.0.0 (Git revision a577cc4da branch 'main') built on Sat", Some(VITESS)),
            ("8.0.11-TiDB-v8.5.0", "", Some(TIDB)),
            ("8.0.11", "TiDB Server (Apache License 2.0)", Some(TIDB)),
            ("8.0.22-13", "Percona Server (GPL), Release '13', Revision '6f7822f'", None),
            ("8.0.31-google", "(Google)", None),
            ("10.11.6-MariaDB", "Debian 12", None),
        ] {
            assert_eq!(recognize(version, comment), expected, "{version} {comment}");
        }
    }
}
