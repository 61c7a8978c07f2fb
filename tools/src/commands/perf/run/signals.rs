//! Lets a run remove its topics and groups before a signal ends it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, process, thread};

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::support::output::note;

/// `timeout` and a closing terminal send one signal twice.
const REPEAT_GAP_MIN: Duration = Duration::from_secs(1);

/// The first signal sets the returned flag. A later one ends the process.
pub(super) fn catch(prefix: &str) -> io::Result<Arc<AtomicBool>> {
    let mut signals = Signals::new([SIGINT, SIGTERM].into_iter().chain((!is_under_nohup()).then_some(SIGHUP)))?;
    let is_interrupted = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_interrupted);
    let left = format!("corelane: topics and groups that begin with {prefix} may be left");
    thread::spawn(move || {
        let mut signals = signals.forever();
        signals.next();
        let first = Instant::now();
        note("\nRemoving the run's topics and groups. Another Ctrl-C leaves them.");
        flag.store(true, Ordering::Relaxed);
        if signals.any(|_| first.elapsed() >= REPEAT_GAP_MIN) {
            note(left);
            process::exit(1);
        }
    });
    Ok(is_interrupted)
}

fn is_under_nohup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0)
}
