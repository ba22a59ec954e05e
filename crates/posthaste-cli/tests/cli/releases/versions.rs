//! The version numbers of the releases and of the workspace.

use std::fs;

use super::RECORDS;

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
    for record in fs::read_dir(RECORDS).unwrap() {
        let commit = record.unwrap().file_name().into_string().unwrap();
        assert!(released.iter().any(|heading| heading.contains(&commit)), "no section names {commit}");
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
