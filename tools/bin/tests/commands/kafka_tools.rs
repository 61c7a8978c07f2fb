//! The program under the names of Kafka's tools. tests/clients/test_command_line.py compares its output with theirs.

use crate::support::{self, Broker};

#[test]
fn tools_take_the_options_of_kafka() {
    let broker = Broker::start(&["--override", "group.initial.rebalance.delay.ms=0"]);
    let ok = |tool: &str, arguments: &[&str], input: &[u8]| {
        let (status, out, err) = broker.tool(tool, arguments, input);
        assert_eq!(status, Some(0), "{tool} {arguments:?}: {err}");
        out
    };
    assert_eq!(ok("kafka-topics.sh", &["--create", "--topic", "t", "--partitions", "2"], b""), "Created topic t.\n");
    assert_eq!(ok("kafka-topics", &["--list", "--topic", "[tu]"], b""), "t\n");
    let properties = ["--topic", "t", "--property", "parse.key=true", "--property", "key.separator=:"];
    ok("kafka-console-producer.sh", &properties, b"k:1\nk:2\n");
    let printed = ["--topic", "t", "--from-beginning", "--max-messages", "2", "--property", "print.key=true"];
    assert_eq!(ok("kafka-console-consumer", &printed, b""), "k\t1\nk\t2\n");
    let grouped = ["--topic", "t", "--group", "g", "--from-beginning", "--max-messages", "2"];
    assert_eq!(ok("kafka-console-consumer", &grouped, b""), "1\n2\n");
    assert_eq!(ok("kafka-consumer-groups.sh", &["--list"], b""), "g\n");
    assert!(ok("kafka-consumer-groups", &["--describe", "--group", "g"], b"").contains("LOG-END-OFFSET"));
    assert!(ok("kafka-consumer-groups", &["--validate-regex", "o.*"], b"").ends_with("`o.*` is valid.\n"));
    assert!(ok("kafka-get-offsets.sh", &["--topic", "t", "--time", "-2"], b"").starts_with("t:0:0\n"));
    let file = broker.directory().join("../client.properties");
    std::fs::write(&file, "# a comment\nclient.id=me\nsecurity.protocol=PLAINTEXT\n").unwrap();
    let config = ["--list", "--command-config", file.to_str().unwrap()];
    assert!(ok("kafka-topics", &config, b"").contains("t\n"));
    std::fs::write(&file, "security.protocol=SASL_SSL\n").unwrap();
    let (status, _, errors) = broker.tool("kafka-topics", &config, b"");
    assert!(status == Some(1) && errors.contains("client.properties:1: sasl.mechanism: it is not set"), "{errors}");
    // Kafka's clients also ignore this setting over PLAINTEXT.
    std::fs::write(&file, "sasl.jaas.config=x\n").unwrap();
    let (status, _, errors) = broker.tool("kafka-topics", &config, b"");
    assert!(status == Some(0) && errors.contains("without effect here: sasl.jaas.config"), "{errors}");
    assert!(ok("kafka-cluster.sh", &["cluster-id"], b"").starts_with("Cluster ID: "));
    for tool in ["kafka-topics.sh", "kafka-consumer-perf-test", "kafka-e2e-latency"] {
        let version = concat!("4.3.1 (Corelane ", env!("CARGO_PKG_VERSION"), ")\n");
        assert_eq!(ok(tool, &["--version"], b""), version, "{tool}");
    }
}

#[test]
fn what_a_tool_does_not_have_is_refused_by_name() {
    let broker = Broker::start(&[]);
    for (tool, arguments, words) in [
        ("kafka-topics.sh", &["--list", "--nonsense"][..], "--nonsense"),
        ("kafka-topics.sh", &[], "--create|--list|--describe|--alter|--delete"),
        ("kafka-console-producer", &["--topic", "t", "--command-property", "partitioner.class=x"], "partitioner.class"),
        ("kafka-console-consumer", &["--topic", "t", "--property", "value.deserializer=my.Own"], "my.Own"),
        ("kafka-console-consumer", &["--topic", "t", "--formatter", "my.Own"], "my.Own"),
        (
            "kafka-console-consumer",
            &["--topic", "t", "--consumer-property", "security.protocol=TLS"],
            "it is PLAINTEXT",
        ),
        ("kafka-acls.sh", &["--list", "--add"], "--add"),
        ("kafka-verifiable-producer.sh", &["--topic", "t"], "cannot stand in for kafka-verifiable-producer"),
    ] {
        let (status, _, errors) = broker.tool(tool, arguments, b"");
        assert!(status == Some(1) && errors.contains(words), "{tool} {arguments:?}: {status:?} {errors}");
    }
}

#[test]
fn lines_and_settings_are_taken_as_kafka_takes_them() {
    let broker = Broker::start(&["--override", "message.max.bytes=10000000"]);
    let produce = |arguments: &[&str], input: &[u8]| {
        let line = [&["--topic", "t"], arguments].concat();
        let (status, out, err) = broker.tool("kafka-console-producer", &line, input);
        assert_eq!((status, &*out), (Some(0), ""), "{arguments:?}: {err}");
        err
    };
    let marked = ["--property", "parse.key=true", "--property", "key.separator=:", "--property", "null.marker=NULL"];
    assert_eq!(produce(&marked, b"\xef\xbb\xbfk:NULL\r\nl:1\rm:2\r\n"), "");
    let large = vec![b'x'; 2_000_000];
    let refused = produce(&[], &[b"before\n", &large[..], b"\nbehind\n"].concat());
    assert!(refused.contains("line 2") && refused.contains("max.request.size"), "{refused}");
    assert_eq!(produce(&["--producer-property", "max.request.size=3000000"], &large), "");
    let notice = produce(&["--producer-property", "max.block.ms=1"], b"");
    assert!(notice.contains("without effect here: max.block.ms"), "{notice}");
    let read = ["--topic", "t", "--from-beginning", "--max-messages", "6", "--property", "print.key=true"];
    let (status, out, _) = broker.tool("kafka-console-consumer", &read, b"");
    let shown: Vec<String> = out.lines().map(|line| line.chars().take(11).collect()).collect();
    assert_eq!(status, Some(0));
    assert_eq!(shown, ["k\tnull", "l\t1", "m\t2", "null\tbefore", "null\tbehind", "null\txxxxxx"]);
    assert_eq!(out.lines().last().unwrap().len(), "null\t".len() + large.len());
}

/// Stops a background broker even if its test fails.
struct StoppedInTheEnd(std::path::PathBuf, String);

impl Drop for StoppedInTheEnd {
    fn drop(&mut self) {
        let Self(tool, node) = self;
        let _ = std::os::unix::fs::symlink(support::CORELANE, &*tool);
        let _ = std::process::Command::new(&*tool).arg(node).output();
    }
}

#[test]
fn a_directory_is_formatted_and_a_broker_started_and_stopped_by_kafkas_names() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name).display().to_string();
    let node = format!("{}", 1_000_000_000 + std::process::id());
    let settings = format!(
        "process.roles=broker,controller\nnode.id={node}\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n\
         listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n",
        at("data")
    );
    std::fs::write(at("server.properties"), settings).unwrap();
    let tool = |name: &str, arguments: &[&str]| {
        if !folder.path().join(name).exists() {
            std::os::unix::fs::symlink(support::CORELANE, folder.path().join(name)).unwrap();
        }
        let output = std::process::Command::new(folder.path().join(name))
            .args(arguments)
            .env("LOG_DIR", at("logs"))
            .output()
            .unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let config = at("server.properties");
    let id = tool("kafka-storage.sh", &["random-uuid"]).1;
    let id = id.trim_end();
    assert!(id.len() == 22 && !id.starts_with('-'), "{id}");
    let info = ["info", "-c", &config];
    assert!(matches!(tool("kafka-storage.sh", &info), (Some(1), out, _) if out.contains("does not exist")));
    let format = ["format", "--standalone", "-t", id, "-c", &config];
    assert!(matches!(tool("kafka-storage.sh", &format), (Some(0), out, _) if out.starts_with("Formatting")));
    assert!(matches!(tool("kafka-storage.sh", &format), (Some(1), _, err) if err.contains("is already formatted")));
    assert_eq!(tool("kafka-storage.sh", &[&format[..], &["-g"]].concat()).0, Some(0));
    assert!(
        matches!(tool("kafka-storage.sh", &info), (Some(0), out, _) if out.contains(&format!("cluster.id={id}, ")))
    );

    let _stopped = StoppedInTheEnd(folder.path().join("kafka-server-stop.sh"), format!("--node-id={node}"));
    let started = tool("kafka-server-start.sh", &["-daemon", &config, "--override", "num.partitions=3"]);
    assert_eq!(started, (Some(0), String::new(), String::new()));
    let until = |what: &str, is_so: &dyn Fn() -> bool| {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        while !is_so() {
            let log = std::fs::read_to_string(at("logs/kafkaServer.out"));
            assert!(std::time::Instant::now() < deadline, "{what}: {log:?}");
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
    };
    until("it starts", &|| {
        std::fs::read_to_string(at("logs/kafkaServer.out")).is_ok_and(|out| out.contains("ready in"))
    });
    let others = tool("kafka-server-stop.sh", &["--node-id=999999999"]);
    assert!(others.0 == Some(1) && others.1 == "No kafka server to stop\n", "{others:?}");
    assert_eq!(tool("kafka-server-stop.sh", &[&format!("--node-id={node}")]).0, Some(0));
    until("it stops", &|| folder.path().join("data/.kafka_cleanshutdown").exists());
}
