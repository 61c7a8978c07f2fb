//! The Java process that runs Kafka's nodes. `tests/kafka-raft/RaftJudge.java` describes its commands and answers.

use std::fmt::{self, Write as _};
use std::io::{BufRead, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::str::FromStr;
use std::sync::{Mutex, OnceLock};

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, Offset};

use crate::quorum::CLUSTER_ID;

/// A new process costs as much as many runs. An idle one ends with the tests, because its input closes.
static IDLE: Mutex<Vec<Java>> = Mutex::new(Vec::new());

/// An action of a node during a command.
pub(super) enum Effect {
    /// A request. Kafka has one connection for each `peer`, and gives bootstrap servers negative ids.
    Send {
        id: i32,
        peer: i32,
        address: SocketAddr,
        frame: Bytes,
    },
    Answer {
        id: u64,
        frame: Bytes,
    },
    Committed {
        end: Offset,
        batch: Bytes,
    },
    /// The batches after the high watermark.
    Tail(Bytes),
    Snapshot {
        end: Offset,
        epoch: LeaderEpoch,
        bytes: Bytes,
    },
    Synced,
}

/// The state of a node after a command.
pub(super) enum State {
    Idle { ms: u64 },
    Stopped,
    Failed(String),
}

/// The use of a Java process for one run.
pub(super) struct Judge(Option<Java>);

struct Java {
    _child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Java {
    fn start() -> Self {
        static IS_COMPILED: OnceLock<bool> = OnceLock::new();
        let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let compile = || Command::new(tests.join("kafka-raft/make")).status().is_ok_and(|status| status.success());
        assert!(*IS_COMPILED.get_or_init(compile), "tests/kafka-raft/make has failed; it needs a JDK and Maven");
        let class_path = [".work/kafka-raft", ".work/kafka/libs/*"].map(|path| tests.join(path));
        let level = std::env::var("CORELANE_SIMULATION_KAFKA_LOG").unwrap_or_else(|_| "OFF".to_owned());
        let mut child = Command::new("java")
            .args(["-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp"])
            .arg(std::env::join_paths(class_path).expect("the paths have no colon"))
            .arg(format!("-Dlog4j2.configurationFile={}", tests.join("kafka/log4j2.properties").display()))
            .arg(format!("-Dkafka.log.level={level}"))
            .arg("org.apache.kafka.raft.RaftJudge")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("java runs");
        let (input, output) = (child.stdin.take().expect("is a pipe"), child.stdout.take().expect("is a pipe"));
        Self { _child: child, input, output: BufReader::new(output) }
    }
}

impl Judge {
    /// A process without nodes.
    pub(super) fn new() -> Self {
        let idle = IDLE.lock().expect("no panic while it is held").pop();
        let mut judge = Self(Some(idle.unwrap_or_else(Java::start)));
        judge.prepare(format_args!("reset {CLUSTER_ID}"));
        judge
    }

    /// Runs a command that no peer can make fail.
    pub(super) fn prepare(&mut self, command: fmt::Arguments<'_>) {
        if let (_, State::Failed(why)) = self.call(command) {
            panic!("the judge fails on `{command}`: {why}");
        }
    }

    pub(super) fn call(&mut self, command: fmt::Arguments<'_>) -> (Vec<Effect>, State) {
        // A panic leaves no process with unread lines for the next run.
        let mut java = self.0.take().expect("the judge has not broken down");
        java.input.write_all(format!("{command}\n").as_bytes()).expect("the judge listens");
        let mut effects = Vec::new();
        let state = loop {
            let mut line = String::new();
            assert!(java.output.read_line(&mut line).is_ok_and(|count| count > 0), "the judge has ended");
            match line.trim_end_matches('\n').split(' ').collect::<Vec<_>>()[..] {
                ["idle", ms] => break State::Idle { ms: parse(ms) },
                ["stopped"] => break State::Stopped,
                ["failed", ref why @ ..] => break State::Failed(why.join(" ")),
                ref words => effects.push(effect_of(words)),
            }
        };
        self.0 = Some(java);
        (effects, state)
    }
}

impl Drop for Judge {
    fn drop(&mut self) {
        IDLE.lock().expect("no panic while it is held").extend(self.0.take());
    }
}

fn effect_of(words: &[&str]) -> Effect {
    match *words {
        ["send", id, peer, address, frame] => {
            Effect::Send { id: parse(id), peer: parse(peer), address: parse(address), frame: from_hex(frame) }
        }
        ["answer", id, frame] => Effect::Answer { id: parse(id), frame: from_hex(frame) },
        ["committed", end, batch] => Effect::Committed { end: Offset(parse(end)), batch: from_hex(batch) },
        ["tail", batches] => Effect::Tail(from_hex(batches)),
        ["snapshot", end, epoch, bytes] => {
            Effect::Snapshot { end: Offset(parse(end)), epoch: LeaderEpoch(parse(epoch)), bytes: from_hex(bytes) }
        }
        ["synced"] => Effect::Synced,
        _ => panic!("the judge says {words:?}"),
    }
}

fn parse<T: FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("the judge says {word}"))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn from_hex(text: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("is hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}
