//! Settings that make the broker wait for memory.

use corelane_server::sys::linux::memory_bytes_max_in;

use super::finding::{Finding, Outcome};
use super::machine::Machine;

/// Up to this swappiness, the kernel evicts cached files long before it swaps out process memory.
const SWAPPINESS_MAX: u64 = 10;
/// The lowest memory limit under which tests/containers puts load on a broker.
const LIMIT_MIB_MIN: usize = 128;

/// The limit of a container, a service or the machine, which the broker's buffers follow.
pub(super) fn limit(machine: &Machine) -> Finding {
    let Some(bytes) = memory_bytes_max_in(&|path| machine.read(path.to_str()?).ok()) else {
        return Finding::fine("none");
    };
    let mib = bytes >> 20;
    if mib >= LIMIT_MIB_MIN {
        return Finding::fine(format!("{mib} MiB"));
    }
    Finding::note(
        format!("{mib} MiB"),
        "Under load, the kernel may kill the broker for lack of memory.",
        format!("allow at least {LIMIT_MIB_MIN} MiB: `--memory` with Docker, MemoryMax in systemd"),
    )
}

/// A broker fills the page cache continuously, and the kernel may swap out process memory to free space for it.
pub(super) fn swap(machine: &Machine) -> Outcome {
    let areas = machine.read("/proc/swaps")?;
    // The first line is a heading. zram is compressed memory, so it causes no disk wait.
    let is_on_disk = areas.lines().skip(1).any(|line| !line.starts_with("/dev/zram"));
    if !is_on_disk {
        return Ok(Finding::fine("none on a disk"));
    }
    let swappiness = machine.number("/proc/sys/vm/swappiness")?;
    let found = format!("on a disk, with a swappiness of {swappiness}");
    if swappiness <= SWAPPINESS_MAX {
        return Ok(Finding::fine(found));
    }
    Ok(Finding::curable(
        found,
        "The kernel moves memory of the broker to the disk to cache more of its files, and the broker waits to get it back.",
        "sysctl vm.swappiness=1",
        "",
    ))
}

/// Huge pages add latency only if an allocation waits for compaction.
pub(super) fn huge_pages(machine: &Machine) -> Outcome {
    const DIRECTORY: &str = "/sys/kernel/mm/transparent_hugepage";
    let enabled = machine.chosen(&format!("{DIRECTORY}/enabled"))?;
    let defrag = machine.chosen(&format!("{DIRECTORY}/defrag"))?;
    let found = format!("enabled: {enabled}, defrag: {defrag}");
    if enabled != "always" || defrag != "always" {
        return Ok(Finding::fine(found));
    }
    Ok(Finding::curable(
        found,
        "A thread that needs memory waits while the kernel moves other memory to make a huge page.",
        &format!("echo madvise > {DIRECTORY}/defrag"),
        "",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::check::finding::Verdict;
    use crate::commands::check::machine::sample::machine;

    const HEADING: &str = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n";

    #[test]
    fn swap_costs_if_it_is_on_a_disk_and_the_kernel_likes_to_use_it() {
        for (area, swappiness, verdict) in [
            ("", "60", Verdict::Fine),
            ("/dev/zram0 partition 1024 0 100\n", "100", Verdict::Fine),
            ("/dev/sda2 partition 1024 0 -2\n", "10", Verdict::Fine),
            ("/dev/sda2 partition 1024 0 -2\n", "11", Verdict::Costs),
            ("/dev/zram0 partition 1024 0 100\n/swapfile file 1024 0 -2\n", "60", Verdict::Costs),
        ] {
            let areas = format!("{HEADING}{area}");
            let sample = machine(&[("/proc/swaps", &areas), ("/proc/sys/vm/swappiness", swappiness)]);
            assert_eq!(swap(&sample.machine).unwrap().verdict, verdict, "{area} {swappiness}");
        }
        assert!(swap(&machine(&[]).machine).is_err());
    }

    #[test]
    fn huge_pages_cost_if_every_program_waits_for_them() {
        for (enabled, defrag, verdict) in [
            ("always [madvise] never", "[always] defer defer+madvise madvise never", Verdict::Fine),
            ("[always] madvise never", "always defer defer+madvise [madvise] never", Verdict::Fine),
            ("[always] madvise never", "[always] defer defer+madvise madvise never", Verdict::Costs),
        ] {
            let directory = "/sys/kernel/mm/transparent_hugepage";
            let files = [(format!("{directory}/enabled"), enabled), (format!("{directory}/defrag"), defrag)];
            let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
            assert_eq!(huge_pages(&machine(&files).machine).unwrap().verdict, verdict, "{enabled} {defrag}");
        }
        assert!(huge_pages(&machine(&[("/sys/kernel/mm/transparent_hugepage/enabled", "always")]).machine).is_err());
    }
}
