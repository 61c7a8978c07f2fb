//! The cores that this process may use.

use std::io;
use std::mem::MaybeUninit;

use super::check;

/// The cores that the calling thread may run on, in order. taskset, a service manager or a container may restrict them.
///
/// # Errors
/// The system call fails.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    let mut set = no_cores();
    // SAFETY: the kernel writes at most as many bytes as the set has.
    check(unsafe { libc::sched_getaffinity(0, size_of::<libc::cpu_set_t>(), &raw mut set) })?;
    // SAFETY: each number is below the size of the set.
    Ok((0..libc::CPU_SETSIZE as usize).filter(|&core| unsafe { libc::CPU_ISSET(core, &set) }).collect())
}

/// Binds the calling thread to a core.
pub(crate) fn pin_to_core(core: usize) -> io::Result<()> {
    let mut set = no_cores();
    if core < libc::CPU_SETSIZE as usize {
        // SAFETY: the number is below the size of the set.
        unsafe { libc::CPU_SET(core, &mut set) };
    }
    // SAFETY: the kernel reads as many bytes as the set has. It rejects a set without any existing core.
    check(unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &raw const set) }).map(drop)
}

fn no_cores() -> libc::cpu_set_t {
    // SAFETY: all zeroes is the empty set.
    unsafe { MaybeUninit::zeroed().assume_init() }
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
            assert!(pin_to_core(100_000).is_err());
        })
        .join()
        .unwrap();
    }
}
