//! The version numbers of the releases and of the workspace.

use std::fs;

use super::{RECORDS, RELEASED};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn file(name: &str) -> String {
    fs::read_to_string(format!("{}/../../{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn each_release_has_its_own_version_and_the_workspace_has_the_next() {
    let changelog = file("CHANGELOG.md");
    let headings: Vec<_> = changelog.lines().rev().filter_map(|line| line.strip_prefix("## ")).collect();
    let versions: Vec<_> = headings.iter().map(|heading| heading.split([' ', ',']).next().unwrap()).collect();
    assert_eq!(versions, (0..versions.len()).map(|patch| format!("0.1.{patch}")).collect::<Vec<_>>());
    let (current, released) = headings.split_last().unwrap();
    assert_eq!(versions.last(), Some(&VERSION), "{current}");

    let listed: Vec<_> =
        RELEASED.iter().map(|(version, commit)| format!("{version}, commit `{commit}`")).collect();
    assert_eq!(released, listed);
}

#[test]
fn each_directory_of_recordings_belongs_to_a_release() {
    let entries = fs::read_dir(RECORDS).unwrap().map(|entry| entry.unwrap().path());
    for directory in entries.filter(|path| path.is_dir()) {
        assert!(RELEASED.iter().any(|(version, _)| directory.ends_with(version)), "{}", directory.display());
    }
}

#[test]
fn our_crates_require_the_exact_version_of_each_other() {
    let manifest = file("Cargo.toml");
    let ours: Vec<_> = manifest.lines().filter(|line| line.contains("path = \"crates/")).collect();
    assert!(!ours.is_empty());
    for dependency in ours {
        assert!(dependency.contains(&format!("version = \"={VERSION}\"")), "{dependency}");
    }
}
