//! The cores that this process may use.
//!
//! The errors of `affinity` are only text, so the cause is read from `errno`.

use std::io;

/// The cores that the calling thread may run on, in order. taskset, a service manager or a container may restrict them.
///
/// # Errors
/// The system call fails.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    affinity::get_thread_affinity().map_err(|_| io::Error::last_os_error())
}

/// Binds the calling thread to a core.
pub(crate) fn pin_to_core(core: usize) -> io::Result<()> {
    // `affinity` panics on a number that does not fit into the set.
    if core >= libc::CPU_SETSIZE as usize {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    }
    affinity::set_thread_affinity([core]).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_thread_may_use_one_core() {
        let last = *allowed_cores().unwrap().last().unwrap();
        std::thread::spawn(move || {
            pin_to_core(last).unwrap();
            assert_eq!(allowed_cores().unwrap(), [last]);
            for absent in [1023, 100_000] {
                assert_eq!(pin_to_core(absent).unwrap_err().raw_os_error(), Some(libc::EINVAL));
            }
        })
        .join()
        .unwrap();
    }
}
