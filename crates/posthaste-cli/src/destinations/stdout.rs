//! Standard output, for export. The reader acknowledges nothing.

mod publisher;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use posthaste::{Error, ErrorKind, Publisher, async_trait};
use posthaste_connect::kind::{Config, Kind};
use posthaste_connect::{Overrides, invalid};
use rustix::fs::{FileType, OFlags, fcntl_getfl, fstat, major, minor};
use tokio::sync::SetOnce;

use self::publisher::StdoutPublisher;
use crate::failure::note;

pub(crate) const KIND: Kind = Kind::new("stdout", &["stdout"], "stdout", |mut spec| {
    let overrides = Overrides::take_from(&mut spec.settings)?;
    Ok(Box::new(Stdout { timeout: spec.publish_timeout, overrides }))
});

/// Why the process's stdout has failed. Unlike a server it cannot recover, so that stops the relay.
pub(crate) static TERMINATION: LazyLock<Arc<SetOnce<String>>> = LazyLock::new(Arc::default);

struct Stdout {
    timeout: Duration,
    overrides: Overrides,
}

#[async_trait]
impl Config for Stdout {
    fn start(&self) -> Result<Arc<dyn Publisher>, Error> {
        let failed = |text| Error::new(ErrorKind::Unavailable, text);
        check_stdout().map_err(failed)?;
        let publisher = StdoutPublisher::start(
            std::io::stdout(),
            self.timeout,
            self.overrides.clone(),
            TERMINATION.clone(),
        )
        .map_err(|error| failed(format!("cannot start a thread: {error}")))?;
        Ok(Arc::new(publisher))
    }

    async fn start_benchmark(&self, _name: &str) -> Result<[Arc<dyn Publisher>; 2], Error> {
        Err(invalid("a benchmark cannot publish to stdout, where it prints its results"))
    }
}

/// Checks that stdout is writable. Warns if it is the null device, because discarded lines count as published.
///
/// A stdout that the parent process closed looks like the null device, because the Rust runtime opens that in its
/// place. Writes to a read-only stdout would be discarded without an error.
fn check_stdout() -> Result<(), String> {
    let stdout = std::io::stdout();
    let broken = |error: rustix::io::Errno| format!("stdout cannot be used: {error}");
    let mode = fcntl_getfl(&stdout).map_err(broken)? & OFlags::RWMODE;
    if mode == OFlags::RDONLY {
        return Err("stdout is open for reading only".to_owned());
    }
    let file = fstat(&stdout).map_err(broken)?;
    let is_device = FileType::from_raw_mode(file.st_mode) == FileType::CharacterDevice;
    if is_device && (major(file.st_rdev), minor(file.st_rdev)) == (1, 3) && mode == OFlags::RDWR {
        note("warning: stdout is closed or the null device: messages written there count as published");
    }
    Ok(())
}
