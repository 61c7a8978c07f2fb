//! Kafka's log as a child process that answers one line per input line. A second judge runs Kafka 3.9, for the formats
//! that Kafka 4 dropped.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use corelane_core::base::{Offset, Timestamp};

/// The result of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// First and last offset, and the append time, −1 where the topic keeps the producer's.
    Stored(i64, i64, i64),
    /// Error code, and the indexes of the records at fault.
    Refused(i16, Vec<i32>),
}

/// A running program that takes a line and answers one.
pub(crate) struct Process {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    folder: PathBuf,
}

/// A running judge.
pub(crate) struct Judge(Process);

/// A running judge of the old message formats.
pub(crate) struct LegacyJudge(Process);

impl Process {
    /// Starts a program of tests/kafka-log with an empty folder of its own.
    pub(crate) fn start(name: &str, program: &str, kafka: &str, fetch: &str) -> Self {
        let work = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests");
        let libs = work.join(".work").join(kafka).join("libs");
        assert!(libs.exists(), "run {fetch} first (needs Java and Maven)");
        let folder = work.join(".work/log-judge").join(name);
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir_all(&folder).expect("a folder for the judge");
        let mut child = Command::new("java")
            .args(["-Xmx512M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp"])
            .arg(libs.join("*"))
            .arg(format!("-Dlog4j2.configurationFile={}", work.join("kafka/log4j2.properties").display()))
            .arg("-Dkafka.log.level=OFF")
            .arg(work.join("kafka-log").join(program))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("java runs");
        let input = child.stdin.take().expect("a pipe");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, input, output, folder }
    }

    pub(crate) fn call(&mut self, line: &str) -> String {
        writeln!(self.input, "{line}").expect("the judge listens");
        let mut answer = String::new();
        self.output.read_line(&mut answer).expect("the judge answers");
        assert!(!answer.is_empty(), "the judge has ended on {}", &line[..line.len().min(200)]);
        answer.trim_end().to_owned()
    }

    /// Has the program open a new log; gives its folder.
    fn open(&mut self, name: &str, configs: &[(&str, String)]) -> PathBuf {
        let directory = self.folder.join(format!("{name}-0"));
        std::fs::create_dir_all(&directory).expect("a folder for the log");
        assert_eq!(self.call(&line_of("open", &directory, configs)), "opened");
        directory
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Judge {
    pub(crate) fn start(name: &str) -> Self {
        Self(Process::start(name, "LogJudge.java", "kafka", "tests/kafka/fetch"))
    }

    /// Opens a new log; gives its folder.
    pub(crate) fn open(&mut self, name: &str, configs: &[(&str, String)]) -> PathBuf {
        self.0.open(name, configs)
    }

    /// Opens a log as after a crash before anything was synced; gives its end.
    pub(crate) fn recover(&mut self, directory: &Path, configs: &[(&str, String)]) -> Offset {
        let answer = self.0.call(&line_of("recover", directory, configs));
        let end = answer.strip_prefix("recovered ").and_then(|end| end.parse().ok());
        Offset(end.unwrap_or_else(|| panic!("the judge says {answer}")))
    }

    /// Appends what a Produce request of `version` carries.
    pub(crate) fn append(&mut self, now: Timestamp, epoch: i32, version: i16, records: &[u8]) -> Outcome {
        let line = format!("append {now} {epoch} {version} {}", hex(records));
        let answer = self.0.call(&line);
        let words: Vec<&str> = answer.split(' ').collect();
        let number = |at: usize| words[at].parse::<i64>().expect("a number");
        match words[0] {
            "stored" => Outcome::Stored(number(1), number(2), number(3)),
            "refused" => {
                let indexes = words.get(2).map_or("", |word| word).split(',');
                let indexes = indexes.filter(|index| !index.is_empty()).map(|index| index.parse().expect("an index"));
                Outcome::Refused(i16::try_from(number(1)).expect("a code"), indexes.collect())
            }
            other => panic!("the judge says {other}"),
        }
    }

    /// Deletes the segments that may go; gives the log start and the first offsets of the segments that stay.
    pub(crate) fn retain(&mut self, now: Timestamp, high_watermark: Offset, log_start: Offset) -> (i64, Vec<i64>) {
        let answer = self.0.call(&format!("retain {now} {high_watermark} {log_start}"));
        let words: Vec<&str> = answer.split(' ').collect();
        let ["kept", start, bases] = words[..] else { panic!("the judge says {answer}") };
        let bases = bases.split(',').map(|base| base.parse().expect("an offset"));
        (start.parse().expect("an offset"), bases.collect())
    }

    /// Closes the log as a clean stop does.
    pub(crate) fn close(&mut self) {
        assert_eq!(self.0.call("close"), "closed");
    }
}

/// Timestamp, key and value of a record that a client sends.
pub(crate) type Sent = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

/// Kafka's result for bytes in an old format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The base offset of an append, and the resulting bytes.
    Bytes(i64, Vec<u8>),
    /// Error code.
    Refused(i16),
}

impl LegacyJudge {
    pub(crate) fn start(name: &str) -> Self {
        let fetch = "KAFKA_VERSION=3.9.2 tests/kafka/fetch";
        Self(Process::start(name, "LegacyJudge.java", "kafka-3.9.2", fetch))
    }

    /// Opens a new log.
    pub(crate) fn open(&mut self, name: &str, configs: &[(&str, String)]) {
        self.0.open(name, configs);
    }

    /// Appends what a Produce 0 to 2 carries.
    pub(crate) fn append(&mut self, now: Timestamp, records: &[u8]) -> Verdict {
        verdict(&self.0.call(&format!("append {now} {}", hex(records))))
    }

    /// Converts batches for a client of format `magic` that wants `from` on.
    pub(crate) fn down(&mut self, magic: u8, from: Offset, batches: &[u8]) -> Verdict {
        verdict(&self.0.call(&format!("down {magic} {from} {}", hex(batches))))
    }

    /// Reads messages as a client does: offset, timestamp, timestamp type, key and value of each record.
    pub(crate) fn read(&mut self, messages: &[u8]) -> String {
        self.0.call(&format!("read {}", hex(messages)))
    }

    /// Encodes records as a client of format `magic` does.
    pub(crate) fn write(&mut self, magic: u8, codec: &str, records: &[Sent]) -> Vec<u8> {
        let mut line = format!("write {magic} {codec} 0 0");
        let text = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or("-".to_owned(), |bytes| hex(bytes));
        for (timestamp, key, value) in records {
            let _ = write!(line, " {timestamp}:{}:{}", text(key), text(value));
        }
        match verdict(&self.0.call(&line)) {
            Verdict::Bytes(_, bytes) => bytes,
            Verdict::Refused(code) => panic!("the judge cannot write: {code}"),
        }
    }
}

fn verdict(answer: &str) -> Verdict {
    let words: Vec<&str> = answer.split(' ').collect();
    let bytes = |at: usize| from_hex(words.get(at).copied().unwrap_or_default());
    match words[0] {
        "stored" => Verdict::Bytes(words[1].parse().expect("an offset"), bytes(3)),
        "messages" => Verdict::Bytes(-1, bytes(1)),
        "refused" => Verdict::Refused(words[1].parse().expect("a code")),
        other => panic!("the judge says {other}"),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn from_hex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
}

fn line_of(command: &str, directory: &Path, configs: &[(&str, String)]) -> String {
    let mut line = format!("{command} {}", directory.display());
    for (name, value) in configs {
        let _ = write!(line, " {name}={value}");
    }
    line
}

/// The files of a folder, by name.
pub(crate) fn files_of(directory: &Path) -> std::collections::BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(directory).expect("the folder is there").map(|entry| entry.expect("an entry"));
    let read = |entry: std::fs::DirEntry| {
        let content = std::fs::read(entry.path()).expect("a file");
        (entry.file_name().into_string().expect("an ASCII name"), content)
    };
    entries.map(read).collect()
}
