//! SIGHUP, which comes when the terminal or the ssh session is closed, stops the broker as cleanly as SIGTERM does.

use std::{fs, io, thread};

use corelane_server::node;
use corelane_server::sys::linux::{block_signals, let_stop_signals_end_the_process};
use signal_hook::consts::SIGHUP;
use signal_hook::iterator::Signals;

/// Makes SIGHUP stop the broker, unless the process was started with SIGHUP ignored, as by nohup.
pub(super) fn stop_at_hang_up() -> io::Result<()> {
    if ignores_hang_up()? {
        return Ok(());
    }
    // The new thread inherits the mask. SIGTERM must reach the shards; on this thread it would kill the process.
    block_signals()?;
    let mut signals = Signals::new([SIGHUP])?;
    thread::Builder::new().name("hang-up".to_owned()).spawn(move || {
        if signals.forever().next().is_some() {
            node::request_stop();
            // As after SIGTERM, a second signal ends the process at once. This call does not fail on Linux.
            let _ = let_stop_signals_end_the_process();
        }
    })?;
    Ok(())
}

pub(crate) fn ignores_hang_up() -> io::Result<bool> {
    Ok(is_ignored(&fs::read_to_string("/proc/self/status")?, SIGHUP))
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
