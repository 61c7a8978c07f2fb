//! `corelane format` and kafka-storage, judged by the files that they write.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use corelane_core::base::NodeId;
use corelane_core::log::MetaProperties;
use corelane_core::metadata::{RecoveredMetadata, Replay};

use crate::support::CORELANE;

const CLUSTER: &str = "AAAAAAAAQACAAAAAAAAAAQ";
const FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";
const ELR: &str = "eligible.leader.replicas.version";

const CONTROLLER: &str = "process.roles=controller\nlisteners=CONTROLLER://127.0.0.1:19093\n";
const COMBINED: &str =
    "process.roles=broker,controller\nlisteners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://127.0.0.1:19093\n";
const BROKER: &str = "process.roles=broker\nlisteners=PLAINTEXT://127.0.0.1:19092\n";
const DYNAMIC: &str = "controller.quorum.bootstrap.servers=127.0.0.1:19093\n";
const STATIC: &str = "controller.quorum.voters=1@127.0.0.1:19093\n";

/// Node 1, with its settings and directories in a temporary folder.
struct Node(tempfile::TempDir);

impl Node {
    fn new(settings: &[&str]) -> Self {
        let node = Self(tempfile::tempdir().unwrap());
        let all = format!("node.id=1\ncontroller.listener.names=CONTROLLER\nlog.dirs=data\n{}", settings.concat());
        fs::write(node.path("server.properties"), all).unwrap();
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the output, or the errors if the program fails.
    fn run(&self, program: &Path, options: &str) -> Result<String, String> {
        let mut command = Command::new(program);
        command.current_dir(self.0.path()).args(["format", "-t", CLUSTER, "-c", "server.properties"]);
        let output = command.args(options.split_whitespace()).output().unwrap();
        let (out, errors) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        if output.status.success() { Ok(out + &errors) } else { Err(errors) }
    }

    fn format(&self, options: &str) -> Result<String, String> {
        self.run(Path::new(CORELANE), options)
    }

    fn kafka_storage(&self, options: &str) -> Result<String, String> {
        std::os::unix::fs::symlink(CORELANE, self.path("kafka-storage.sh")).unwrap();
        self.run(&self.path("kafka-storage.sh"), options)
    }

    fn snapshot(&self, file: &str) -> Option<RecoveredMetadata> {
        let mut replay = Replay::new();
        replay.snapshot(FIRST_SNAPSHOT, fs::read(self.path(file)).ok()?.into()).unwrap();
        Some(replay.finish().unwrap())
    }

    fn first_snapshot(&self, directory: &str) -> Option<RecoveredMetadata> {
        self.snapshot(&format!("{directory}/__cluster_metadata-0/{FIRST_SNAPSHOT}"))
    }

    fn levels(&self) -> String {
        let features = self.snapshot("data/bootstrap.checkpoint").unwrap().image.features;
        features.iter().map(|(name, level)| format!("{name}={level}")).collect::<Vec<_>>().join(" ")
    }

    fn meta(&self, directory: &str) -> MetaProperties {
        MetaProperties::parse(&fs::read_to_string(self.path(directory).join("meta.properties")).unwrap()).unwrap()
    }
}

#[test]
fn a_standalone_controller_is_the_voter_of_its_metadata_directory() {
    let node = Node::new(&[CONTROLLER, DYNAMIC, "metadata.log.dir=meta\n"]);
    let said = node.kafka_storage("--standalone -S SCRAM-SHA-256=[name=ann,password=example]").unwrap();
    assert!(said.contains("Formatting dynamic metadata voter directory meta with metadata.version 4.3-IV0."), "{said}");
    let voters = node.first_snapshot("meta").unwrap().voters;
    let [voter] = voters.as_slice() else { panic!("{voters:?}") };
    assert_eq!((voter.id, Some(voter.directory_id)), (NodeId(1), node.meta("meta").directory_id));
    assert_eq!((voter.endpoints[0].host.as_str(), voter.endpoints[0].port), ("127.0.0.1", 19_093));
    assert_ne!(node.meta("data").directory_id, node.meta("meta").directory_id);
    assert!(node.first_snapshot("data").is_none());
    assert_eq!(
        node.levels(),
        format!("{ELR}=1 group.version=1 metadata.version=30 share.version=1 streams.version=1 transaction.version=2")
    );
    assert_eq!(node.snapshot("meta/bootstrap.checkpoint").unwrap().image.scram_credentials().count(), 1);
}

#[test]
fn several_controllers_are_formatted_alike() {
    let (own, other) = ("JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A");
    for roles in [CONTROLLER, COMBINED] {
        let node = Node::new(&[roles, "controller.quorum.bootstrap.servers=127.0.0.1:19093,127.0.0.1:19094\n"]);
        node.format(&format!("-I 2@127.0.0.1:19094:{other},1@127.0.0.1:19093:{own}")).unwrap();
        assert_eq!(node.meta("data").directory_id.unwrap().to_string(), own);
        assert_eq!(node.first_snapshot("data").unwrap().voters.len(), 2);
        assert!(node.levels().starts_with(ELR));

        let node = Node::new(&[roles, "controller.quorum.voters=2@127.0.0.1:19094,1@127.0.0.1:19093\n"]);
        node.format("").unwrap();
        assert!(node.first_snapshot("data").is_none());
    }
}

#[test]
fn static_and_joining_controllers_and_brokers_get_no_voters() {
    for (roles, quorum, options) in [(CONTROLLER, STATIC, ""), (CONTROLLER, DYNAMIC, "-N"), (BROKER, DYNAMIC, "")] {
        let node = Node::new(&[roles, quorum]);
        node.format(options).unwrap();
        assert!(!node.path("data/__cluster_metadata-0").exists() && node.path("data/bootstrap.checkpoint").exists());
    }
}

#[test]
fn levels_are_chosen_by_release_and_by_feature() {
    let node = Node::new(&[CONTROLLER, STATIC]);
    node.format(&format!("-r 4.4 -f {ELR}=0 -f share.version=0 -f transaction.version=1 -f kraft.version=0")).unwrap();
    assert_eq!(node.levels(), "group.version=1 metadata.version=33 streams.version=1 transaction.version=1");
    // A broker finalizes nothing, so it takes the options of Kafka's controllers.
    Node::new(&[BROKER, DYNAMIC]).format("-r 3.9 -f share.version=1").unwrap();
}

#[test]
fn a_single_node_keeps_its_levels_and_its_voter() {
    for options in ["", "--standalone", "--standalone -r 4.0", "-f share.version=1"] {
        let node = Node::new(&[COMBINED, STATIC]);
        let said = node.kafka_storage(options).unwrap();
        assert!(said.starts_with("Formatting metadata directory data with metadata.version 4.3-IV0."), "{said}");
        assert_eq!(
            node.levels(),
            "group.version=1 metadata.version=30 share.version=1 streams.version=1 transaction.version=2"
        );
        assert_eq!(node.first_snapshot("data").unwrap().voters.len(), 1);
    }
}

#[test]
fn a_refusal_says_why_and_writes_nothing() {
    for (roles, quorum, options, why) in [
        (CONTROLLER, DYNAMIC, "", "you must specify one of the following"),
        (CONTROLLER, DYNAMIC, "-s -N", "cannot be used with"),
        (CONTROLLER, DYNAMIC, "-I 1@127.0.0.1:19093", "id@host:port:directory"),
        (CONTROLLER, DYNAMIC, "-s -f kraft.version=0", "Cannot set kraft.version to 0"),
        (CONTROLLER, STATIC, "-f kraft.version=1", "Cannot set kraft.version to 1"),
        (CONTROLLER, STATIC, "-s", "You cannot specify controller.quorum.voters"),
        (CONTROLLER, STATIC, "-r 4.2", "--release-version 4.3"),
        (CONTROLLER, STATIC, "-f metadata.version=21", "needs 30 or more"),
        (CONTROLLER, STATIC, "-f metadata.version=34", "No MetadataVersion"),
        (CONTROLLER, STATIC, "-r 4.3 -f metadata.version=30", "to avoid ambiguity"),
        (CONTROLLER, STATIC, "-r 9.9", "Unknown metadata.version"),
        (CONTROLLER, STATIC, "-f share.version=3", "No feature:share.version"),
        (COMBINED, STATIC, "-f streams.version=2", "No feature:streams.version"),
        (CONTROLLER, STATIC, "-f group.version=2", "No feature:group.version"),
        (CONTROLLER, STATIC, "-f sharp.version=1", "Unsupported feature"),
        (CONTROLLER, STATIC, "-f group.version", "equals sign not found"),
        (BROKER, DYNAMIC, "-s", "only use --standalone on a controller"),
    ] {
        let node = Node::new(&[roles, quorum]);
        let errors = node.format(options).unwrap_err();
        assert!(errors.contains(why), "{options}: {errors}");
        assert!(!node.path("data").exists(), "{options}");
    }
}
