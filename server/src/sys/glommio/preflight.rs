//! Checks before the start whether io_uring can be used. Each problem comes with its remedy.

use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;

use super::ring::{Ring, RingSize};
use crate::sys::linux::mailbox::eventfd;
use crate::sys::linux::{Problem, check, raise};

/// The oldest kernel whose io_uring has what the socket ring uses (DEFER_TASKRUN came with 6.1).
const KERNEL_MIN: (u32, u32) = (6, 1);
/// Locked memory below which the executor cannot start. It holds the rings of one shard and of the control thread.
const MEMLOCK_BYTES_MIN: u64 = 512 * 1024;

/// Checks that shards can run with io_uring, and raises the limit on locked memory to its maximum.
///
/// # Errors
/// All problems that were found.
pub fn preflight() -> Result<(), Vec<Problem>> {
    let mut problems = Vec::new();
    match kernel_release() {
        Ok(release) => problems.extend(kernel_problem(&release)),
        Err(error) => tracing::warn!(%error, "the kernel does not tell its release"),
    }
    let memlock = raise(rustix::process::Resource::Memlock);
    problems.extend(io_uring_problem());
    match memlock {
        Ok(bytes) => problems.extend(memlock_problem(bytes)),
        Err(error) => tracing::warn!(%error, "the limit on locked memory cannot be raised"),
    }
    if problems.is_empty() { Ok(()) } else { Err(problems) }
}

/// The output of `uname -r`.
fn kernel_release() -> io::Result<String> {
    let mut names = MaybeUninit::<libc::utsname>::uninit();
    // SAFETY: the kernel writes every field.
    check(unsafe { libc::uname(names.as_mut_ptr()) })?;
    // SAFETY: written above.
    let names = unsafe { names.assume_init() };
    let release: Vec<u8> = names.release.iter().map(|&byte| byte as u8).take_while(|&byte| byte != 0).collect();
    Ok(String::from_utf8_lossy(&release).into_owned())
}

fn kernel_problem(release: &str) -> Option<Problem> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|part| part.parse::<u32>().ok());
    let version = (numbers.next()?, numbers.next()?);
    (version < KERNEL_MIN).then(|| Problem {
        what: format!(
            "the kernel is {}.{}, and {}.{} is the oldest that works",
            version.0, version.1, KERNEL_MIN.0, KERNEL_MIN.1
        ),
        remedy: "run on a newer kernel".to_owned(),
    })
}

fn io_uring_problem() -> Option<Problem> {
    // A seccomp filter may forbid any of the three system calls. Creating and entering a ring uses them all.
    let tried = eventfd().and_then(|wake| Ring::new(Arc::new(wake), RingSize::SMALL, 1)?.enter());
    let error = tried.err()?;
    let setting = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default();
    let remedy = match (error.raw_os_error(), setting.trim()) {
        (Some(libc::EPERM), "1") => {
            "run `sysctl kernel.io_uring_disabled=0`, or put the user into the group of `kernel.io_uring_group`"
        }
        (Some(libc::EPERM), "2") => "run `sysctl kernel.io_uring_disabled=0`",
        (Some(libc::EPERM | libc::EACCES), _) => {
            "allow the system calls io_uring_setup, io_uring_enter and io_uring_register; container runtimes forbid \
             them by default (with Docker: `--security-opt seccomp=unconfined` or a profile that lists them)"
        }
        (Some(libc::ENOSYS), _) if has_seccomp_filter() => {
            "allow the system calls io_uring_setup, io_uring_enter and io_uring_register in this process's seccomp \
             profile (with Podman: `--security-opt seccomp=unconfined` or a profile that lists them); if it allows \
             them already, the kernel lacks CONFIG_IO_URING"
        }
        (Some(libc::ENOSYS), _) => "run on a kernel that is built with CONFIG_IO_URING",
        (Some(libc::ENOMEM), _) => "raise the limit on locked memory (`ulimit -l`, LimitMEMLOCK in systemd)",
        _ => "see `man io_uring_setup` for this error",
    };
    Some(Problem { what: format!("io_uring cannot be used: {error}"), remedy: remedy.to_owned() })
}

/// Podman's filter answers ENOSYS, as a kernel without the system call does.
fn has_seccomp_filter() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| status.contains("\nSeccomp:\t2\n"))
}

/// Halves this process's limit on locked memory. Call it once all its rings exist.
///
/// The kernel compares the total of a user's processes with the limit of the one that asks for more. So the registered
/// buffers and zero-copy sends of all nodes together leave the other half to the rings of nodes that start later.
pub fn leave_locked_memory_for_rings() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let maximum = getrlimit(Resource::Memlock).maximum;
    if let Err(error) = setrlimit(Resource::Memlock, Rlimit { current: maximum.map(|bytes| bytes / 2), maximum }) {
        tracing::warn!(%error, "the limit on locked memory cannot be lowered");
    }
}

fn memlock_problem(bytes: u64) -> Option<Problem> {
    (bytes < MEMLOCK_BYTES_MIN).then(|| Problem {
        what: format!(
            "the limit on locked memory is {} KiB, and {} are needed",
            bytes / 1024,
            MEMLOCK_BYTES_MIN / 1024
        ),
        remedy: "raise it: `ulimit -l 8192`, LimitMEMLOCK=8M in systemd, `--ulimit memlock=8388608` with Docker"
            .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_is_judged_by_its_first_two_numbers() {
        assert_eq!(kernel_problem("6.1.0-generic\n"), None);
        assert_eq!(kernel_problem("6.18.44-fc-v595"), None);
        assert_eq!(kernel_problem("10.0"), None);
        assert_eq!(kernel_problem("of unknown shape"), None);
        for old in ["6.0.19", "5.15.0-100-generic", "4.19"] {
            assert!(kernel_problem(old).is_some(), "{old}");
        }
    }

    #[test]
    fn locked_memory_is_judged_at_its_bound() {
        assert!(memlock_problem(64 * 1024).is_some());
        assert_eq!(memlock_problem(MEMLOCK_BYTES_MIN), None);
    }

    #[test]
    fn this_machine_passes() {
        assert_eq!(preflight(), Ok(()));
    }
}
