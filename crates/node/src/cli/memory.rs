//! Returns a daemon's free memory to the system after a burst of work.
//!
//! glibc and mimalloc both keep freed memory until they are asked for it. The daemon asks when a worker of its runtime
//! is about to sleep, so it needs no timer: the node's own clock check wakes a worker every second. This belongs to the
//! program, because a library must leave the allocator to the program that embeds it.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A process is busy while it uses more than one part in this many of a core. It would soon need the memory again.
const BUSY_PARTS: u32 = 4;

/// The CPU time after which there may be memory to return.
const WORK_MIN: Duration = Duration::from_millis(500);

/// The same within one interval. A single message of a few megabytes takes that long, and an idle daemon a tenth of it.
const BURST_MIN: Duration = Duration::from_millis(40);

/// How long after that work the daemon goes on returning memory. Timers free some of it late.
const AFTERMATH: Duration = Duration::from_secs(60);

/// The free memory that each thread may keep at the end of its heap. With half of this, a fetch keeps returning pages and
/// faulting them in again. With twice as much, a daemon can stay above 1.5 times its idle memory.
const SLACK_MAX_BYTES: u32 = 2 << 20;

/// Makes the workers of this runtime return free memory.
pub(super) fn return_when_quiet(runtime: &mut tokio::runtime::Builder) {
    overlane_os::limit_heap_slack(SLACK_MAX_BYTES);
    let schedule = Mutex::new(Schedule::new(Instant::now(), cpu_time()));
    runtime.on_thread_park(move || {
        let is_due = schedule
            .try_lock()
            .is_ok_and(|mut schedule| schedule.is_due(Instant::now(), cpu_time));
        if is_due {
            overlane_os::trim_heap();
            #[cfg(target_env = "musl")]
            mimalloc::collect(true);
        }
    });
}

/// The CPU time of all the process's threads.
fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// Decides when to return memory.
struct Schedule {
    checked_at: Instant,
    cpu_at_check: Duration,
    /// When the process last completed [`WORK_MIN`] or [`BURST_MIN`].
    worked_at: Option<Instant>,
    cpu_at_work: Duration,
}

impl Schedule {
    fn new(now: Instant, cpu: Duration) -> Self {
        Self {
            checked_at: now,
            cpu_at_check: cpu,
            worked_at: None,
            cpu_at_work: cpu,
        }
    }

    /// `read_cpu` is a system call, so it runs only once in an interval.
    fn is_due(&mut self, now: Instant, read_cpu: impl FnOnce() -> Duration) -> bool {
        let elapsed = now.saturating_duration_since(self.checked_at);
        if elapsed < CHECK_INTERVAL {
            return false;
        }
        let cpu = read_cpu();
        let used = cpu.saturating_sub(self.cpu_at_check);
        let is_busy = used > elapsed / BUSY_PARTS;
        self.checked_at = now;
        self.cpu_at_check = cpu;
        if used >= BURST_MIN || cpu.saturating_sub(self.cpu_at_work) >= WORK_MIN {
            self.worked_at = Some(now);
            self.cpu_at_work = cpu;
        }
        let has_worked = self
            .worked_at
            .is_some_and(|worked_at| now.saturating_duration_since(worked_at) <= AFTERMATH);
        has_worked && !is_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The intervals after which memory is returned, given the CPU time of each.
    fn returns(cpu_ms: &[u64]) -> Vec<usize> {
        let mut now = Instant::now();
        let mut cpu = Duration::ZERO;
        let mut schedule = Schedule::new(now, cpu);
        let mut due = Vec::new();
        for (interval, &used_ms) in cpu_ms.iter().enumerate() {
            assert!(!schedule.is_due(now + CHECK_INTERVAL / 2, || unreachable!()));
            now += CHECK_INTERVAL;
            cpu += Duration::from_millis(used_ms);
            due.extend(schedule.is_due(now, || cpu).then_some(interval));
        }
        due
    }

    #[test]
    fn neither_an_idle_nor_a_busy_daemon_returns_memory() {
        assert!(returns(&[5; 60]).is_empty());
        assert!(returns(&[5_000; 60]).is_empty());
    }

    #[test]
    fn memory_is_returned_for_a_minute_after_a_burst() {
        let burst = [9_000, 9_000, 5, 5, 5, 5, 5, 5, 5, 5, 5];
        assert_eq!(returns(&burst), [2, 3, 4, 5, 6, 7]);
    }

    #[test]
    fn one_large_message_is_a_burst() {
        assert_eq!(returns(&[5, 100, 5]), [1, 2]);
    }

    #[test]
    fn a_light_load_does_not_keep_the_memory_of_a_burst() {
        assert_eq!(returns(&[9_000, 1_000, 1_000]), [1, 2]);
    }
}
