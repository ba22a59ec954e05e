//! The CPU time of a database server that runs on this machine.

use std::fs;
use std::time::Duration;

/// The CPU time of a process and its children, if its command line contains `name`.
pub(crate) fn cpu_with_children(parent: u32, name: &str) -> Option<Duration> {
    // The short name would be that of the dynamic loader, if the server was started through one.
    let command = fs::read(format!("/proc/{parent}/cmdline")).ok()?;
    if !String::from_utf8_lossy(&command).contains(name) {
        return None;
    }
    for _ in 0..100 {
        let exited = Stat::of(parent)?.exited_children_ticks;
        let processes = fs::read_dir("/proc").ok()?;
        let pids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        let children =
            pids.filter_map(|pid| Some((pid, Stat::of(pid).filter(|child| child.parent == parent)?)));
        let running: Duration = children.map(|(pid, child)| own_cpu(pid, &child)).sum();
        let stat = Stat::of(parent)?;
        // A child that exited during the scan could be missing from both sums.
        if stat.exited_children_ticks == exited {
            return Some(own_cpu(parent, &stat) + from_ticks(exited) + running);
        }
    }
    None
}

/// Ticks cover all threads, but are rounded down to 10 ms, and that error adds up over many processes. `schedstat` has
/// nanoseconds, but covers only the main thread.
fn own_cpu(pid: u32, stat: &Stat) -> Duration {
    let schedstat = fs::read_to_string(format!("/proc/{pid}/schedstat")).unwrap_or_default();
    let nanos = schedstat.split(' ').next().and_then(|nanos| nanos.parse().ok()).unwrap_or(0);
    from_ticks(stat.own_ticks).max(Duration::from_nanos(nanos))
}

fn from_ticks(ticks: u64) -> Duration {
    Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second())
}

pub(crate) fn parent_of(pid: u32) -> Option<u32> {
    Stat::of(pid).map(|stat| stat.parent)
}

/// Fields of `/proc/PID/stat`.
struct Stat {
    parent: u32,
    own_ticks: u64,
    exited_children_ticks: u64,
}

impl Stat {
    fn of(pid: u32) -> Option<Self> {
        Self::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        // The process name is in parentheses, and may itself contain any character.
        let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        Some(Self {
            parent: u32::try_from(number(1)?).ok()?,
            own_ticks: number(11)? + number(12)?,
            exited_children_ticks: number(13)? + number(14)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_despite_parentheses_in_the_name() {
        let text = "12 (a ) b) S 7 1 1 0 -1 4194304 100 200 0 0 30 4 500 60 20 0 1 0 99 1000 10";
        let stat = Stat::parse(text).unwrap();
        assert_eq!((stat.parent, stat.own_ticks, stat.exited_children_ticks), (7, 34, 560));
        assert!(Stat::parse("nothing").is_none());
    }

    #[test]
    fn a_process_with_another_name_is_not_measured() {
        let parent = parent_of(std::process::id()).unwrap();
        assert!(cpu_with_children(parent, "").is_some());
        assert!(cpu_with_children(parent, "no such name").is_none());
    }
}
