//! Elapsed time, CPU time and peak memory of this process.

use std::fs;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::Run;

/// A measurement of this process that is in progress.
#[derive(Debug)]
pub struct Gauge {
    started: Instant,
    cpu: Duration,
}

impl Gauge {
    /// Starts measuring. On Linux, this resets the peak memory that the kernel reports for the process.
    pub fn start() -> Self {
        let _ = fs::write("/proc/self/clear_refs", "5");
        Self { cpu: process_cpu(), started: Instant::now() }
    }

    /// Returns the measurements since the start, during which `messages` were processed.
    pub fn stop(&self, messages: u64) -> Run {
        let (elapsed, cpu) = (self.started.elapsed(), process_cpu().saturating_sub(self.cpu));
        Run { peak_rss_bytes: proc_bytes("self/status", "VmHWM"), ..Run::new(messages, elapsed, cpu) }
    }
}

fn process_cpu() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Describes the processor, memory and operating system.
pub(crate) fn machine() -> String {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
    let cpu = proc_field("cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let memory = proc_bytes("meminfo", "MemTotal").map(|bytes| format!(", {} GiB", bytes.div_ceil(1 << 30)));
    format!("{cores} cores of {cpu}{}, {}", memory.unwrap_or_default(), std::env::consts::OS)
}

fn proc_field(file: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(format!("/proc/{file}")).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    Some(value.trim_matches([' ', '\t', ':']).to_owned())
}

fn proc_bytes(file: &str, name: &str) -> Option<u64> {
    Some(proc_field(file, name)?.strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}
