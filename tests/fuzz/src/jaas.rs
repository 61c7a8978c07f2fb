//! The text of `sasl.jaas.config`, and JAAS files.

use corelane_core::security::{JaasEntry, JaasFile, PLAIN_MODULE};

use crate::Target;

#[must_use]
pub fn all() -> Vec<Target> {
    vec![Target {
        name: "JAAS".into(),
        call: Box::new(read),
        sample: Box::new(|random| {
            let entry = format!("{PLAIN_MODULE} required /* a */ user_a=\"\\101\\n\" // b\n 'c'=d;");
            if random.once_in(2) { entry } else { format!("KafkaServer {{\n{entry}\n}};") }.into()
        }),
        cases: 2_000,
        // An entry with one option takes a whole node of a B-tree.
        memory_per_byte_max: 64,
        memory_bytes_max: 4096,
    }]
}

fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    JaasEntry::parse(&text).iter().for_each(check_text);
    match JaasFile::parse(&text) {
        Ok(file) => file.section("KafkaServer").iter().flat_map(|section| &section.entries).for_each(check_text),
        Err(error) => assert!(error.line as usize <= text.split('\n').count(), "the error is in a line of the file"),
    }
}

/// The entries of a file reach the broker as the text of a setting.
fn check_text(entry: &JaasEntry) {
    assert!(JaasEntry::parse(&entry.to_text()).as_ref() == Ok(entry), "{} is read back", entry.to_text());
}
