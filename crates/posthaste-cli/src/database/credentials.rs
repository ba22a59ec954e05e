//! Database credentials that can change while a command runs.

use std::fmt;
use std::path::PathBuf;
use std::process::Stdio;
use std::str::FromStr;
use std::time::Duration;

use futures_util::FutureExt;
use posthaste_connect::pool::PasswordProvider;
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::sleep;

/// IAM tokens have a few kilobytes.
const MAX_OUTPUT_BYTES: usize = 64 * 1024;
/// How long the output is read after the command has ended. An agent that it has started may keep the pipe open.
const OUTPUT_WAIT: Duration = Duration::from_millis(200);
/// Runs its argument, and kills its process group if standard input closes first. That also happens when this process
/// ends by a signal.
const SUPERVISOR: &str = r#"exec 3<&0 </dev/null
{ read -r line <&3; kill -s KILL 0; } >/dev/null &
sh -c "$1" 3<&-
status=$?
kill -s KILL $!
wait
exit $status"#;

/// Where new connections get their URL and password.
#[derive(Debug, Clone, Default)]
pub(crate) struct Credentials {
    /// The file that the URL was read from. `None` if the URL came from elsewhere.
    pub(crate) url_file: Option<PathBuf>,
    pub(crate) password_command: Option<PasswordCommand>,
}

impl Credentials {
    pub(crate) fn password_provider(&self) -> Option<PasswordProvider> {
        let command = self.password_command.clone()?;
        let identity = command.0.clone();
        Some(PasswordProvider::new(move || command.clone().run()).identified_by(&identity))
    }
}

/// A shell command that prints the database password. `Debug` omits it, because it may contain a secret.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PasswordCommand(String);

impl PasswordCommand {
    /// The command itself, to pass on to a child process.
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }

    /// Runs the command. Errors never quote its output. Dropping the future kills it and its children.
    async fn run(self) -> Result<String, String> {
        let mut command = Command::new("sh");
        command.args(["-c", SUPERVISOR, "sh", &self.0]).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let failed = |error: std::io::Error| format!("the password command cannot be run: {error}");
        let mut child = command.spawn().map_err(failed)?;
        let _lifeline = child.stdin.take();
        let mut output = Vec::new();
        if let Some(stdout) = child.stdout.take() {
            let mut stdout = stdout.take(MAX_OUTPUT_BYTES as u64 + 1);
            tokio::select! {
                biased;
                read = stdout.read_to_end(&mut output) => read.map(drop).map_err(failed)?,
                () = child.wait().then(|_| sleep(OUTPUT_WAIT)) => {}
            }
        }
        if output.len() > MAX_OUTPUT_BYTES {
            return Err("the password command printed more than 64 KiB".to_owned());
        }
        let status = child.wait().await.map_err(failed)?;
        if !status.success() {
            return Err(format!("the password command failed with {status}"));
        }
        let output = String::from_utf8(output).map_err(|_| "the password command's output is not UTF-8")?;
        match output.trim_end_matches(['\r', '\n']) {
            "" => Err("the password command printed nothing".to_owned()),
            password if password.contains('\n') => {
                Err("the password command printed more than one line".to_owned())
            }
            password => Ok(password.to_owned()),
        }
    }
}

impl FromStr for PasswordCommand {
    type Err = String;

    fn from_str(command: &str) -> Result<Self, String> {
        if command.trim().is_empty() {
            return Err("the password command is empty".to_owned());
        }
        if command.contains('\0') {
            return Err("the password command contains a NUL character".to_owned());
        }
        Ok(Self(command.to_owned()))
    }
}

impl fmt::Debug for PasswordCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordCommand").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(command: &str) -> Result<String, String> {
        command.parse::<PasswordCommand>()?.run().await
    }

    #[tokio::test]
    async fn only_trailing_line_ends_are_removed() {
        assert_eq!(run("cat; printf ' a b \\r\\n'; echo noise >&2").await.unwrap(), " a b ");
    }

    #[tokio::test]
    async fn a_background_process_may_keep_the_output_open() {
        let directory = tempfile::tempdir().unwrap();
        let command = format!("while [ -d '{}' ]; do sleep 0.1; done & echo pw", directory.path().display());
        assert_eq!(run(&command).await.unwrap(), "pw");
    }

    #[tokio::test]
    async fn errors_name_the_cause_and_omit_the_output() {
        for (command, cause) in [
            ("echo Geh3im; echo Geh3im >&2; exit 3", "exit status: 3"),
            ("yes Geh3im", "more than 64 KiB"),
            ("echo Geh3im; echo Geh3im", "more than one line"),
            ("printf 'Geh3im\\377'", "not UTF-8"),
            ("echo", "printed nothing"),
            (" ", "is empty"),
        ] {
            let error = run(command).await.unwrap_err();
            assert!(error.contains(cause) && !error.contains("Geh3im"), "{command}: {error}");
        }
    }

    /// The child holds a FIFO open, so the end of that file shows that it has ended.
    #[tokio::test]
    async fn cancelling_kills_the_children_of_the_command() {
        let directory = tempfile::tempdir().unwrap();
        let fifo = directory.path().join("fifo");
        assert!(Command::new("mkfifo").arg(&fifo).status().await.unwrap().success());
        let command = format!("sleep 600 > '{}' & wait", fifo.display());
        let opened = tokio::task::spawn_blocking(move || std::fs::File::open(fifo).unwrap());
        let file = tokio::select! {
            result = run(&command) => panic!("{result:?}"),
            file = opened => file.unwrap(),
        };
        let rest = tokio::task::spawn_blocking(move || std::io::read_to_string(file).unwrap());
        assert_eq!(rest.await.unwrap(), "");
    }
}
