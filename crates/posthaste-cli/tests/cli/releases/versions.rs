//! The version numbers in the workspace.

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn our_crates_require_the_exact_version_of_each_other() {
    let manifest = include_str!("../../../../../Cargo.toml");
    let ours: Vec<_> = manifest.lines().filter(|line| line.contains("path = \"crates/")).collect();
    assert!(!ours.is_empty());
    for dependency in ours {
        assert!(dependency.contains(&format!("version = \"={VERSION}\"")), "{dependency}");
    }
}
