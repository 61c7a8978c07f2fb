//! The limits of this process's control group, in version 1 and 2. The machine's memory is a limit too.

use std::path::Path;

/// Version 1 shows a number near the largest one where there is no limit.
const UNLIMITED_MIN: usize = usize::MAX / 4;

struct Limit {
    controller: &'static str,
    files: &'static [&'static str],
}

const THREADS: Limit = Limit { controller: "pids", files: &["pids.max"] };
const MEMORY: Limit =
    Limit { controller: "memory", files: &["memory.max", "memory.high", "memory.limit_in_bytes", STATISTICS] };
/// In version 1, only this file tells a container the limit of a parent that it cannot see.
const STATISTICS: &str = "memory.stat";

pub(super) fn threads_max() -> Option<usize> {
    THREADS.lowest(&|path| std::fs::read_to_string(path).ok())
}

/// The memory from which Linux throttles or kills this process.
pub(crate) fn memory_bytes_max() -> Option<usize> {
    memory_bytes_max_in(&|path| std::fs::read_to_string(path).ok())
}

/// The memory limit according to the files that `read` returns.
pub fn memory_bytes_max_in(read: &dyn Fn(&Path) -> Option<String>) -> Option<usize> {
    let machine_kib = read(Path::new("/proc/meminfo")).and_then(|text| field(&text, "MemTotal:"));
    MEMORY.lowest(read).into_iter().chain(machine_kib.map(|kib| kib.saturating_mul(1024))).min()
}

/// The number after `name`, in a file with one name a line.
fn field(text: &str, name: &str) -> Option<usize> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

fn limit_in(file: &Path, text: &str) -> Option<usize> {
    if file.ends_with(STATISTICS) { field(text, "hierarchical_memory_limit ") } else { text.trim().parse().ok() }
}

impl Limit {
    /// The lowest value of this process's cgroup and its parents. A container sees its own at the mount point.
    fn lowest(&self, read: &dyn Fn(&Path) -> Option<String>) -> Option<usize> {
        let of_line = |line: &str| {
            let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
            let has_limit = controllers.is_empty() || controllers == self.controller;
            let mount = has_limit.then(|| Path::new("/sys/fs/cgroup").join(controllers))?;
            let files = Path::new(group).ancestors().flat_map(|group| self.files.iter().map(|file| group.join(file)));
            files.filter_map(|file| limit_in(&file, &read(&mount.join(&file))?)).min()
        };
        read(Path::new("/proc/self/cgroup"))?.lines().filter_map(of_line).min().filter(|limit| *limit < UNLIMITED_MIN)
    }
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
            assert_eq!(THREADS.lowest(&read), limit, "{groups}");
        }
    }

    #[test]
    fn memory_is_limited_by_the_files_of_both_versions() {
        for (groups, limit) in [
            ("0::/free\n", None),
            ("0::/pod/container\n", Some(500)),
            ("0::/pod/throttled\n", Some(400)),
            ("4:memory:/\n0::/\n", None),
            ("4:memory:/docker/4f\n0::/\n", Some(300)),
        ] {
            let files = [
                ("/proc/self/cgroup", groups),
                ("/sys/fs/cgroup/free/memory.max", "max\n"),
                ("/sys/fs/cgroup/pod/memory.max", "500\n"),
                ("/sys/fs/cgroup/pod/throttled/memory.high", "400\n"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
                ("/sys/fs/cgroup/memory/docker/4f/memory.limit_in_bytes", "300\n"),
            ];
            let read = |path: &Path| files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned());
            assert_eq!(MEMORY.lowest(&read), limit, "{groups}");
        }
    }

    #[test]
    fn a_hidden_parent_and_the_machine_limit_memory_too() {
        for (inherited, limit) in [("4096", 4096), ("9223372036854771712", 8192)] {
            let statistics = format!("cache 1\nhierarchical_memory_limit {inherited}\nhierarchical_memsw_limit 2\n");
            let files = [
                ("/proc/self/cgroup", "4:memory:/ecs/task/container\n"),
                ("/proc/meminfo", "MemTotal:        8 kB\nMemFree:        1 kB\n"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
                ("/sys/fs/cgroup/memory/memory.stat", statistics.as_str()),
            ];
            let read = |path: &Path| files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned());
            assert_eq!(memory_bytes_max_in(&read), Some(limit), "{inherited}");
        }
    }
}
