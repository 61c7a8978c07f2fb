//! Singular names, short options, early connection options and units.

use corelane_client::plain_setting;
use corelane_node_tools::check_arguments;

use crate::support::{Broker, run};

#[test]
fn commands_work_as_users_of_other_tools_type_them() {
    let broker = Broker::start(&["--override", "log.retention.hours=3d"]);
    for (line, expected) in [
        ("topic create 7d -p 3 -r 1 -c retention.ms=7d -b @", "created 7d"),
        ("-b @ topics list -J", "\"partitions\":3"),
        ("-b@ --client-id topics topic --request-timeout-ms=1m describe 7d", "retention.ms=604800000"),
        (
            "--bootstrap-server=PLAINTEXT://@ config alter -t 7d --add-config segment.bytes=1GiB,flush.ms=2s",
            "Completed",
        ),
        ("configs -b @ describe -t 7d", "segment.bytes=1073741824"),
        ("-b @ configs describe --broker 1 --all", "log.retention.hours=72"),
        ("-b @ quota set --user ann producer_byte_rate=1MiB", ""),
        ("offsets 7d -b @ -b @ --time -1.5days", ""),
        ("-b @ quota list", "1048576"),
        ("-b @ cluster quorum", "LeaderId"),
        ("-b @ cluster status --check", "All replicas are in sync"),
    ] {
        let output = run(&line.replace('@', &broker.address).split(' ').collect::<Vec<_>>(), b"");
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(expected),
            "{line}: {output:?}"
        );
    }
    let said = broker.fails("topics create other -c retention.ms=1GiB", &[], b"");
    assert!(said.contains("retention.ms: `1GiB` is not a duration"), "{said}");
}

#[test]
fn misplaced_options_and_units_are_refused() {
    for (line, expected) in [
        ("corelane -b a:1 start", "unexpected argument '-b'"),
        ("corelane -b a:1 topics delete t -b b:1", "give it once"),
        ("corelane -b a:1 topcs list", "unrecognized subcommand 'topcs'"),
        ("corelane topics list --request-timeout-ms 1KiB", "not a duration"),
        ("corelane console --address https://localhost:1", "host:port"),
    ] {
        let said = check_arguments(&line.split(' ').collect::<Vec<_>>()).unwrap_err().to_string();
        assert!(said.contains(expected), "{line}: {said}");
    }
}

#[test]
fn the_name_of_a_setting_decides_its_units() {
    for (name, value, expected) in [
        ("retention.ms", "1h30m", "5400000"),
        ("retention.ms", " 1.5 Days", "129600000"),
        ("retention.ms", "-1", "-1"),
        ("offsets.retention.minutes", "1w", "10080"),
        ("retention.bytes", "1gb", "1000000000"),
        ("retention.bytes", "0.1KiB", "102"),
        ("leader.replication.throttled.rate", "1MiB", "1048576"),
        ("log.cleaner.io.max.bytes.per.second", "1.7E308", "1.7E308"),
        ("ssl.key.password", "7d", "7d"),
        ("retention.ms", "unlimited", "-1"),
        ("flush.messages", "Unlimited", "9223372036854775807"),
        ("delete.retention.ms", "unlimited", "unlimited"),
    ] {
        assert_eq!(plain_setting(name, value).as_deref(), Ok(expected), "{name}={value}");
    }
    for (name, value, expected) in [
        ("retention.ms", "1M", "not a duration"),
        ("retention.ms", "1h30", "not a duration"),
        ("retention.ms", "1,5h", "not a duration"),
        ("retention.bytes", "1G", "not a size"),
        ("retention.bytes", "9000000TiB", "too large"),
        ("log.retention.hours", "90m", "whole number of hours"),
    ] {
        assert!(plain_setting(name, value).unwrap_err().to_string().contains(expected), "{name}={value}");
    }
}
