//! The process as the kernel sees it, in the names that every exporter has for that.

use std::fs;

use rustix::param::{clock_ticks_per_second, page_size};

use super::names as n;
use super::page::Page;

/// Writes the process metrics from `/proc/self`. Unreadable values are left out.
pub(super) fn write(page: &mut Page) {
    if let Some(stat) = fs::read_to_string("/proc/self/stat").ok().as_deref().and_then(Stat::parse) {
        let ticks = clock_ticks_per_second() as f64;
        page.single(&n::CPU_SECONDS, stat.cpu_ticks as f64 / ticks);
        page.single(&n::RESIDENT_BYTES, stat.resident_pages * page_size() as u64);
        let system = fs::read_to_string("/proc/stat").unwrap_or_default();
        if let Some(boot_seconds) = number_after(&system, "btime") {
            page.single(&n::START_TIME, boot_seconds as f64 + stat.started_ticks as f64 / ticks);
        }
    }
    if let Ok(descriptors) = fs::read_dir("/proc/self/fd") {
        // Without the one that this reads the folder through.
        page.single(&n::OPEN_FDS, descriptors.count().saturating_sub(1));
    }
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    if let Some(max) = number_after(&limits, "Max open files") {
        page.single(&n::MAX_FDS, max);
    }
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    for (metric, name) in [(&n::DISK_READ_BYTES, "read_bytes:"), (&n::DISK_WRITE_BYTES, "write_bytes:")] {
        if let Some(bytes) = number_after(&io, name) {
            page.single(metric, bytes);
        }
    }
}

/// The first number of the line that begins with `name`.
fn number_after(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// The fields of `/proc/self/stat` that the metrics need.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    cpu_ticks: u64,
    started_ticks: u64,
    resident_pages: u64,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        // The second field is the name of the program, and may have anything in it. The third is number 0 here.
        let (_, rest) = text.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let number = |index: usize| fields.get(index)?.parse::<u64>().ok();
        Some(Self { cpu_ticks: number(11)? + number(12)?, started_ticks: number(19)?, resident_pages: number(21)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_stat_are_counted_behind_the_name() {
        let text = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23\n";
        assert_eq!(Stat::parse(text), Some(Stat { cpu_ticks: 23, started_ticks: 19, resident_pages: 21 }));
        assert_eq!(Stat::parse("7 (a) S 1"), None);
    }

    #[test]
    fn this_process_has_numbers() {
        let mut page = Page::default();
        write(&mut page);
        let text = page.into_text();
        for metric in [&n::CPU_SECONDS, &n::OPEN_FDS, &n::MAX_FDS, &n::RESIDENT_BYTES, &n::START_TIME] {
            assert!(text.contains(&format!("\n{} ", metric.name)), "{} is missing in\n{text}", metric.name);
        }
    }
}
