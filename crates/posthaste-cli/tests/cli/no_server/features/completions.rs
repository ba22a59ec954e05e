//! `completions`: scripts for each shell.

use std::process::Command;

use crate::support::{RunResult, bare_command, run};

fn script(shell: &str) -> String {
    run(bare_command(&["completions", shell]), b"").succeeded()
}

#[test]
fn every_shell_gets_a_script_without_a_database() {
    for shell in ["zsh", "fish", "powershell", "elvish"] {
        assert!(script(shell).contains("skip-duplicates"), "{shell}");
    }
    run(bare_command(&["completions", "csh"]), b"").failed_with(2, &["bash", "zsh"]);
}

#[test]
fn bash_completes_an_option() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, script("bash")).unwrap();
    let complete = r#"source "$0"; COMP_WORDS=(posthaste enqueue --sk); COMP_CWORD=2
        _posthaste posthaste --sk enqueue; echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash").args(["-c", complete]).arg(file.path()).output().unwrap();
    assert_eq!(RunResult::new(output).succeeded(), "--skip-duplicates\n");
}
