//! SIGHUP, which comes when the terminal or the ssh session is closed, stops the broker as cleanly as SIGTERM does.

use std::{fs, io, thread};

use corelane_server::node;
use corelane_server::sys::linux::{block_signals, let_stop_signals_end_the_process};
use signal_hook::consts::SIGHUP;
use signal_hook::iterator::Signals;

/// Has the broker that this process is about to run stop at SIGHUP, unless it was started to ignore that, as by nohup.
pub(super) fn stop_at_hang_up() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    if is_ignored(&status, SIGHUP) {
        return Ok(());
    }
    // The thread inherits this: a SIGTERM must come to the shards and not to it, where it would end the process.
    block_signals()?;
    let mut signals = Signals::new([SIGHUP])?;
    thread::Builder::new().name("hang-up".to_owned()).spawn(move || {
        if signals.forever().next().is_some() {
            node::request_stop();
            // As after SIGTERM, the next one ends the process at once. This does not fail on any Linux.
            let _ = let_stop_signals_end_the_process();
        }
    })?;
    Ok(())
}

/// Whether a process ignores a signal, by the text of its `/proc/…/status`.
fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    mask >> (signal - 1) & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nohup_is_recognised() {
        assert!(is_ignored("Name:\tcorelane\nSigIgn:\t0000000000001001\nSigCgt:\t0000000000000000\n", SIGHUP));
        assert!(!is_ignored("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n", SIGHUP));
        assert!(!is_ignored("", SIGHUP));
    }
}
