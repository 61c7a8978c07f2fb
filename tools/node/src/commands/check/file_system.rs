//! The file system of a data directory: its type, and the options that it is mounted with.
//!
//! Measured on an in-memory file with Linux 6.18. A plain topic appends to the page cache. A strict topic rewrites its
//! last block and bypasses the cache:
//!
//! | | append | device writes and flushes for each rewrite |
//! | --- | ---: | ---: |
//! | ext4 | 6 µs | 2, 1 |
//! | xfs | | 2, 1 |
//! | ext4 with data=journal | 15 µs | 4, 3 |
//! | ext4 with sync | 248 µs | 2, 1 |
//! | btrfs | | 10, 2 |
//! | btrfs without copy-on-write (`chattr +C`) | | 13, 4 |

use corelane_tools::support::output::quoted;

use super::finding::{Finding, Outcome};
use super::machine::Machine;
use super::mounts::Mount;

/// Network and user-space file systems.
const REMOTE: &[&str] =
    &["nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "virtiofs", "afs", "glusterfs", "lustre", "gfs2", "ocfs2", "fuse"];
/// File systems in memory.
const IN_MEMORY: &[&str] = &["tmpfs", "ramfs"];

/// Checks for file systems and mount options that slow writes down or weaken their durability.
pub(super) fn file_system(machine: &Machine, mount: &Mount) -> Outcome {
    let kind = mount.kind.as_str();
    let found = format!("{kind} at {}", mount.point.display());
    let option = |option: &str| format!("{found}, mounted with {option}");
    if REMOTE.contains(&kind) || kind.starts_with("fuse.") {
        return Ok(Finding::costs(
            found,
            "Reads and writes wait for another machine or another program.",
            "set `log.dirs` to a directory on a local disk",
        ));
    }
    if IN_MEMORY.contains(&kind) {
        return Ok(Finding::note(
            found,
            "It is fast, but the data is gone when the machine or the container stops.",
            "set `log.dirs` to a directory on a disk",
        ));
    }
    if kind == "btrfs" {
        return Ok(Finding::costs(
            found,
            "It needs five times as many device writes as ext4 to make a record durable, for which topics with \
             flush.messages=1 wait. It also needs free space to overwrite a block, so a full disk is harder to recover.",
            "set `log.dirs` to a directory on ext4 or xfs",
        ));
    }
    if kind == "zfs" && !mount.has_option("sync") {
        return Ok(Finding::note(
            found,
            "It cannot reserve space, so a node on a full disk may fail to start or to delete topics. Its cache is \
             not the page cache, so consumers that catch up may cost more CPU.",
            "keep free space in the pool, or set `log.dirs` to a directory on ext4 or xfs",
        ));
    }
    if mount.has_option("sync") {
        return Ok(Finding::curable(
            option("sync"),
            "Every append waits for the device, even if the topic does not ask for it.",
            &format!("mount -o remount,async {}", quoted(&mount.point.to_string_lossy())),
            &in_fstab(machine, mount, "sync"),
        ));
    }
    if mount.has_option("data=journal") {
        return Ok(Finding::costs(
            option("data=journal"),
            "The file system writes all data twice.",
            format!("unmount it, and mount it with data=ordered{}", in_fstab(machine, mount, "data=journal")),
        ));
    }
    if mount.has_option("nobarrier") {
        return Ok(Finding::note(
            option("nobarrier"),
            "It costs no latency, but a loss of power can take acknowledged records from the device.",
            format!("`mount -o remount,barrier {}`{}", mount.point.display(), in_fstab(machine, mount, "nobarrier")),
        ));
    }
    Ok(Finding::fine(found))
}

/// The end of a remedy that names the line of `/etc/fstab` with this option. Empty if no line has it.
fn in_fstab(machine: &Machine, mount: &Mount, option: &str) -> String {
    let table = machine.read("/etc/fstab").unwrap_or_default();
    let gives = |line: &str| {
        let mut fields = line.split_whitespace();
        !line.trim_start().starts_with('#')
            && fields.nth(1).is_some_and(|point| Some(point) == mount.point.to_str())
            && fields.nth(1).is_some_and(|options| options.split(',').any(|given| given == option))
    };
    let line = (1..).zip(table.lines()).find(|(_, line)| gives(line));
    line.map_or_else(String::new, |(number, _)| format!(", and take {option} out of /etc/fstab, line {number}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::check::finding::Verdict;
    use crate::commands::check::machine::sample::machine;
    use crate::commands::check::mounts;

    /// Checks a directory under `/data`. `file_system_part` is the end of that mount's line in the mount table.
    fn found(file_system_part: &str, fstab: &str) -> Finding {
        let table =
            format!("28 1 254:0 / / rw - ext4 /dev/vda rw\n30 28 0:26 / /data rw,relatime - {file_system_part}\n");
        let sample = machine(&[("/proc/self/mountinfo", table.as_str()), ("/etc/fstab", fstab)]);
        let mount = mounts::of(&sample.machine, std::path::Path::new("/data/logs")).unwrap();
        file_system(&sample.machine, &mount).unwrap()
    }

    #[test]
    fn a_file_system_is_judged_by_its_type_and_its_options() {
        for (mount, verdict) in [
            ("ext4 /dev/vdb rw,discard", Verdict::Fine),
            ("xfs /dev/vdb rw,attr2,inode64", Verdict::Fine),
            ("btrfs /dev/vdb rw,space_cache=v2,subvol=/", Verdict::Costs),
            ("zfs pool/data rw,xattr,noacl", Verdict::Note),
            ("overlay overlay rw,lowerdir=/a,upperdir=/b", Verdict::Fine),
            ("nfs4 server:/data rw,vers=4.2", Verdict::Costs),
            ("fuse.sshfs host: rw", Verdict::Costs),
            ("fuseblk /dev/vdb rw", Verdict::Fine),
            ("tmpfs none rw,size=4k", Verdict::Note),
            ("ext4 /dev/vdb rw,sync", Verdict::Costs),
            ("ext4 /dev/vdb rw,data=journal", Verdict::Costs),
            ("ext4 /dev/vdb rw,nobarrier", Verdict::Note),
        ] {
            assert_eq!(found(mount, "").verdict, verdict, "{mount}");
        }
    }

    #[test]
    fn the_line_that_mounts_it_with_an_option_is_named() {
        let fstab = "# /dev/vdb /data ext4 sync\n/dev/vda / ext4 sync 0 1\n/dev/vdb\t/data\text4\tnoatime,sync 0 2\n";
        let fix = found("ext4 /dev/vdb rw,sync", fstab).fix.unwrap();
        assert_eq!(fix, "`mount -o remount,async /data`, and take sync out of /etc/fstab, line 3");
        let fix = found("ext4 /dev/vdb rw,sync", "").fix.unwrap();
        assert_eq!(fix, "`mount -o remount,async /data`");
    }
}
