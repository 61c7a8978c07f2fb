//! Divides the system's limit on threads among the shards, so that no shard takes those that another needs.
//!
//! Other processes may count against the same limit. So a thread can still fail to start, and each caller handles that.

use std::io;
use std::path::Path;

use rustix::process::{Resource, getrlimit, getuid};

use super::ShardOptions;

pub(crate) const REMEDY: &str =
    "raise the limit on threads (`ulimit -u`, TasksMax in systemd, `--pids-limit` with Docker), or run fewer shards";

/// Threads that belong to no shard: the main thread, the watchdog, HTTP, name lookups and downloads.
const NODE_THREADS: usize = 16;

/// The threads of one shard, or of the control thread.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    pub(crate) at_start: usize,
    pub(crate) max: usize,
}

/// The threads that each shard may have. That is at least its need at the start.
///
/// # Errors
/// The shards cannot start within the limit.
pub(crate) fn share(shards: usize, options: ShardOptions, need: Need) -> io::Result<usize> {
    let executors = (shards + usize::from(options.has_control_thread)).max(1);
    let wanted = NODE_THREADS + executors * need.max;
    let Some(limit) = limit().filter(|limit| *limit < wanted) else { return Ok(need.max) };
    if limit <= executors * need.at_start + 1 {
        return Err(io::Error::other(format!("only {limit} threads are allowed, of {wanted} wanted; {REMEDY}")));
    }
    tracing::warn!(limit, wanted, "few threads are allowed, so fewer files are synced at once; {REMEDY}");
    Ok((limit.saturating_sub(NODE_THREADS) / executors).max(need.at_start))
}

/// How many of the threads that wait for devices may be busy with syncs. A fifth stays free for journals.
pub(crate) fn for_syncs(threads: usize) -> usize {
    (threads * 4 / 5).max(1)
}

/// Adds the remedy to the error of a thread that could not start.
pub(crate) fn explained(error: io::Error) -> io::Error {
    io::Error::other(format!("a thread could not be started: {error}; {REMEDY}"))
}

fn limit() -> Option<usize> {
    // Linux exempts root from this limit.
    let of_user = getrlimit(Resource::Nproc).current.filter(|_| !getuid().is_root());
    let of_groups = cgroup_limit(&|path| std::fs::read_to_string(path).ok());
    of_user.and_then(|limit| limit.try_into().ok()).into_iter().chain(of_groups).min()
}

/// The lowest `pids.max` of this process's cgroup and its parents. A container sees its own at the mount point.
fn cgroup_limit(read: &dyn Fn(&Path) -> Option<String>) -> Option<usize> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let mount = matches!(controllers, "" | "pids").then(|| Path::new("/sys/fs/cgroup").join(controllers))?;
        let of_group = |group| read(&mount.join(group).join("pids.max"))?.trim().parse().ok();
        Path::new(group).ancestors().filter_map(of_group).min()
    };
    read(Path::new("/proc/self/cgroup"))?.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_parents_counts() {
        for (groups, limit) in [
            ("0::/\n", Some(900)),
            ("0::/slice/unit\n", Some(70)),
            ("4:cpu:/slice\n3:pids:/docker/4f\n", Some(80)),
            ("4:cpu:/slice\n", None),
        ] {
            let files = [
                ("/proc/self/cgroup", groups),
                ("/sys/fs/cgroup/pids.max", "900\n"),
                ("/sys/fs/cgroup/slice/pids.max", "70\n"),
                ("/sys/fs/cgroup/slice/unit/pids.max", "max\n"),
                ("/sys/fs/cgroup/pids/pids.max", "80\n"),
            ];
            let read = |path: &Path| files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned());
            assert_eq!(cgroup_limit(&read), limit, "{groups}");
        }
    }
}
