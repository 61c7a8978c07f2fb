//! The output and exit status of `corelane check`. A folder of sample files stands in for the machine, so that results
//! do not depend on the real one. Real measurements are skipped, or are read without being judged.

use std::path::Path;
use std::process::Output;

use crate::support::run;

/// A machine on which nothing costs latency.
const QUIET: &[(&str, &str)] = &[
    ("proc/self/status", "Cpus_allowed_list:\t0-1\n"),
    ("proc/self/limits", "Max open files            1024                 100000               files\n"),
    ("proc/self/cgroup", "0::/\n"),
    (
        "proc/self/mountinfo",
        "28 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n30 23 0:26 / /sys/fs/cgroup ro - cgroup2 cgroup2 rw\n",
    ),
    ("proc/stat", "cpu  500 0 500 99999 0 0 0 0 0 0\n"),
    ("proc/swaps", "Filename Type Size Used Priority\n"),
    ("proc/net/softnet_stat", "000f4240 00000000 00000000\n"),
    ("proc/sys/net/core/somaxconn", "4096\n"),
    ("sys/devices/system/clocksource/clocksource0/current_clocksource", "tsc\n"),
    ("sys/devices/system/cpu/cpufreq/policy0/scaling_governor", "performance\n"),
    ("sys/kernel/mm/transparent_hugepage/enabled", "always [madvise] never\n"),
    ("sys/kernel/mm/transparent_hugepage/defrag", "always defer defer+madvise [madvise] never\n"),
];

fn write(root: &Path, files: &[(&str, &str)]) {
    for (path, text) in files {
        let path = root.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

fn check(root: &Path, arguments: &[&str]) -> Output {
    run(&[&["check", "--no-writes", "--root", root.to_str().unwrap()], arguments].concat(), b"")
}

/// The exit status and the output.
fn result(output: Output) -> (Option<i32>, String) {
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn the_exit_status_says_whether_something_costs_latency() {
    let root = tempfile::tempdir().unwrap();
    write(root.path(), QUIET);
    write(root.path(), &[("sys/fs/cgroup/memory.max", "67108864\n")]);
    let directory = root.path().to_str().unwrap();
    let (status, text) = result(check(root.path(), &["--dir", directory]));
    assert_eq!(status, Some(0), "{text}");
    assert!(text.contains("\nfine     clock source     tsc\n"), "{text}");
    assert!(text.contains("\nnote     memory limit     64 MiB\n"), "{text}");
    assert!(text.contains("\nunknown  idle states      /sys/"), "{text}");
    assert!(text.ends_with("\nNothing was found that costs latency.\n"), "{text}");

    write(root.path(), &[("proc/sys/net/core/somaxconn", "128\n")]);
    let (status, text) = result(check(root.path(), &["--dir", directory]));
    assert_eq!(status, Some(1), "{text}");
    assert!(text.contains("\nCOSTS    connection queue 128 places\n"), "{text}");
    assert!(text.contains("To change it: `sysctl net.core.somaxconn=4096`"), "{text}");
    assert!(text.ends_with("\n1 of 20 checks found something that costs latency.\n"), "{text}");

    let (status, text) = result(check(root.path(), &["--dir", directory, "--json"]));
    assert_eq!(status, Some(1), "{text}");
    let rows: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let costs: Vec<&serde_json::Value> = rows.iter().filter(|row| row["verdict"] == "costs").collect();
    assert_eq!(costs.len(), 1, "{text}");
    assert_eq!((&costs[0]["check"], &costs[0]["found"]), (&"connection queue".into(), &"128 places".into()));
    assert!(costs[0]["why"].is_string() && costs[0]["fix"].is_string());
    let file_system = rows.iter().find(|row| row["check"] == "file system").unwrap();
    assert_eq!((&file_system["directory"], &file_system["found"]), (&directory.into(), &"ext4 at /".into()));
}

#[test]
fn the_script_has_the_remedies_and_names_stay_text() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().canonicalize().unwrap();
    let (plain, broken) = (root.join("it's;$(exit)"), root.join("a\nexit 7"));
    let mounts = format!("28 1 0:1 / / rw - tmpfs none rw\n30 28 0:2 / {} rw - ext4 /dev/b rw,sync\n", plain.display());
    write(&root, QUIET);
    write(&root, &[("proc/sys/net/core/somaxconn", "128\n"), ("proc/self/mountinfo", &mounts)]);
    std::fs::create_dir(&plain).unwrap();
    std::fs::create_dir(&broken).unwrap();
    let arguments = ["--script", "--dir", plain.to_str().unwrap(), "--dir", broken.to_str().unwrap()];
    let (status, script) = result(check(&root, &arguments));
    assert_eq!(status, Some(1), "{script}");
    assert!(script.contains("\n# By hand: set `log.dirs`"), "{script}");
    // Functions stand in for both commands, so this machine does not change.
    assert_eq!(script.matches(" || status=1\n").count(), 2, "{script}");
    let script = format!("PATH=\nsysctl() {{ echo \"$1\"; false; }}\nmount() {{ echo \"$3\"; }}\n{script}");
    let ran = result(std::process::Command::new("sh").args(["-c", &script]).output().unwrap());
    assert_eq!(ran, (Some(1), format!("net.core.somaxconn=4096\n{}\n", plain.display())));
}

#[test]
fn the_directories_come_from_the_settings_of_the_broker() {
    let root = tempfile::tempdir().unwrap();
    write(root.path(), QUIET);
    let (first, second) = (root.path().join("first"), root.path().join("second/new"));
    std::fs::create_dir(&first).unwrap();
    let text = format!("listeners=PLAINTEXT://localhost:9092\nlog.dirs={},{}\n", first.display(), second.display());
    let settings = root.path().join("server.properties");
    std::fs::write(&settings, text).unwrap();
    let settings = settings.to_str().unwrap();
    for arguments in [&[settings][..], &["--config", settings]] {
        let (status, text) = result(check(root.path(), arguments));
        assert_eq!(status, Some(0), "{text}");
        assert!(text.contains(&format!("\n{}:\n", first.display())), "{text}");
        let heading = format!("\n{} (not there yet, so {}):\n", second.display(), root.path().display());
        assert!(text.contains(&heading), "{text}");
    }
    assert!(!second.exists());
}

#[test]
fn wrong_arguments_and_settings_end_with_2() {
    let root = tempfile::tempdir().unwrap();
    let wrong = root.path().join("wrong.properties");
    std::fs::write(&wrong, "log.dirs=/tmp\nnum.partitions=many\n").unwrap();
    let missing = root.path().join("missing");
    let (wrong, missing) = (wrong.to_str().unwrap(), missing.to_str().unwrap());
    for (arguments, message) in [
        (&[wrong][..], "num.partitions"),
        (&[missing], "cannot read"),
        (&["--dir", missing], "Name one that exists"),
        (&["--dir", wrong], "is not a directory"),
        (&[wrong, "--dir", "/"], "cannot be used with"),
        (&["--nonsense"], "--nonsense"),
    ] {
        let output = check(root.path(), arguments);
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {errors}");
        assert!(errors.contains(message), "{arguments:?}: {errors}");
        assert!(output.stdout.is_empty(), "{arguments:?}");
    }
}

#[test]
fn a_data_directory_is_measured_and_left_as_it_was() {
    let directory = tempfile::tempdir().unwrap();
    let output = run(&["check", "--json", "--dir", directory.path().to_str().unwrap()], b"");
    let text = String::from_utf8(output.stdout).unwrap();
    // The result depends on the real machine, so both statuses are accepted.
    assert!(matches!(output.status.code(), Some(0 | 1)), "{text}");
    let rows: Vec<serde_json::Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let syncs = rows.iter().find(|row| row["check"] == "syncs").unwrap();
    let (median, worst) = (syncs["median_us"].as_u64().unwrap(), syncs["worst_us"].as_u64().unwrap());
    assert!(median <= worst && syncs["syncs"].as_u64().unwrap() > 0, "{syncs}");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}
