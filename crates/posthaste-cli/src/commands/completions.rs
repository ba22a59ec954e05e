//! `posthaste completions`: print a shell completion script.

use clap::Command;
use clap_complete::Shell;

use crate::failure::Failure;
use crate::output::print_script;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The shell to print the script for
    #[arg(ignore_case = true)]
    shell: Shell,
}

const EXAMPLES: &str = "\
Examples:
  posthaste completions bash > ~/.local/share/bash-completion/completions/posthaste
  posthaste completions zsh > \"${fpath[1]}/_posthaste\"
  posthaste completions fish > ~/.config/fish/completions/posthaste.fish";

pub(crate) fn run(args: &Args, mut cli: Command) -> Result<(), Failure> {
    // The generator panics on a write error, such as a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut cli, "posthaste", &mut script);
    Ok(print_script(&String::from_utf8_lossy(&script))?)
}
