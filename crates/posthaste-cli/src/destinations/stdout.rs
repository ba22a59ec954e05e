//! Standard output, for inspection and export. The reader acknowledges nothing.

mod publisher;

use std::sync::Arc;
use std::time::Duration;

use posthaste::async_trait;
use posthaste_connect::Overrides;
use rustix::fs::{FileType, OFlags, fcntl_getfl, fstat, major, minor};

use self::publisher::StdoutPublisher;
use super::kind::{BenchmarkClients, Client, Config, Kind};
use crate::failure::{Failure, note};

pub(super) const KIND: Kind = Kind {
    name: "stdout",
    schemes: &["stdout"],
    example: "stdout",
    settings: &[],
    configure: |mut spec| {
        let overrides = Overrides::take_from(&mut spec.settings)?;
        Ok(Box::new(Stdout { timeout: spec.publish_timeout, overrides }))
    },
};

struct Stdout {
    timeout: Duration,
    overrides: Overrides,
}

#[async_trait]
impl Config for Stdout {
    fn start(&self) -> Result<Arc<dyn Client>, Failure> {
        check_stdout().map_err(Failure::failed)?;
        let publisher = StdoutPublisher::start(std::io::stdout(), self.timeout, self.overrides.clone())
            .map_err(|error| Failure::failed(format!("cannot start a thread: {error}")))?;
        Ok(Arc::new(publisher))
    }

    async fn start_benchmark(&self, _name: &str) -> Result<BenchmarkClients, Failure> {
        Err(Failure::bad_input("a benchmark cannot publish to stdout, where it prints its results"))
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
