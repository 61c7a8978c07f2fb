//! A panic on a shard ends the process: the shard's state is unknown, and no other shard can serve its partitions.

use std::any::Any;
use std::io::Write;

/// Prints the panic's message and ends the process at once.
pub(crate) fn abort(location: &str, panic: &(dyn Any + Send)) -> ! {
    let message = panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".to_owned());
    // Write directly to stderr: output that the test harness captures would be lost with the process.
    let _ = writeln!(std::io::stderr(), "corelane: panic in {location}: {message}");
    std::process::abort();
}
