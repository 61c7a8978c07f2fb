//! Validation, log arithmetic and file formats, judged by Apache Kafka's own log (`tests/kafka-log/LogJudge.java`), and
//! the old message formats by that of the last release which knew them (`LegacyJudge.java`). Kafka's rules judge the
//! names of users (`NameJudge.java`).

mod files;
mod judge;
mod legacy;
mod names;
mod our_log;
mod recovery;
mod retention;
mod verdicts;
