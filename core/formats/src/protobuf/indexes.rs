//! The path by which a payload names its message: a count, and an index for each level of nesting. A count of 0 stands
//! for the first message.
//!
//! Java's clients count the messages that the text spells out. Other clients count those of a descriptor, in which
//! each `map<K, V>` implies an entry type. Both agree if the entries are spelled out, or come last.

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{FileDescriptor, MessageDescriptor};

use super::Protobuf;
use super::options::{is_implied_entry, is_map_entry, is_spelled_entry};
use crate::error::{Error, Result};
use crate::limits::PROTOBUF_DEPTH_MAX;
use crate::wire::{read_zigzag, write_zigzag};

impl Protobuf {
    /// The file whose messages records have. One with nothing but a public import stands for the imported file.
    pub(super) fn file_of_records(&self) -> (&FileDescriptorProto, FileDescriptor) {
        let own = &self.written;
        if let ([name], [_]) = (&own.dependency[..], &own.public_dependency[..])
            && own.message_type.len() + own.enum_type.len() + own.service.len() + own.extension.len() == 0
            && let Some(written) = self.imports.iter().rfind(|file| file.name() == name)
            && let Some(linked) = self.linked.parent_pool().get_file_by_name(name)
        {
            return (written, linked);
        }
        (own, self.linked.clone())
    }

    /// The message that a path names, and the one that it names if implied entries count.
    pub(super) fn read_indexes(&self, payload: &mut &[u8]) -> Result<[Option<MessageDescriptor>; 2]> {
        let mut next = || usize::try_from(read_zigzag(payload)?).map_err(|_| unknown_message());
        let indexes = match next()? {
            0 => vec![0],
            count @ ..=PROTOBUF_DEPTH_MAX => (0..count).map(|_| next()).collect::<Result<_>>()?,
            _ => return Err(unknown_message()),
        };
        Ok([false, true].map(|counts_implied| self.message_at(&indexes, counts_implied)))
    }

    fn message_at(&self, indexes: &[usize], counts_implied: bool) -> Option<MessageDescriptor> {
        let ((written, linked), (first, rest)) = (self.file_of_records(), indexes.split_first()?);
        let (mut written, mut linked) = (written.message_type.get(*first)?, linked.messages().nth(*first)?);
        for index in rest {
            let children = || written.nested_type.iter().zip(linked.child_messages());
            let child = children().filter(|(it, _)| counts_implied || !is_implied_entry(it)).nth(*index)?;
            // No record is a map entry. An index that points to one comes from a client that counts none of them.
            let without_entries = || children().filter(|(_, it)| !it.is_map_entry()).nth(*index);
            (written, linked) = if child.1.is_map_entry() { without_entries()? } else { child };
        }
        Some(linked)
    }

    /// `message` is one of [`Self::file_of_records`].
    pub(super) fn write_indexes(&self, message: &MessageDescriptor, payload: &mut Vec<u8>) {
        let (mut siblings, mut indexes) = (&self.file_of_records().0.message_type, Vec::new());
        // A descriptor's path alternates between field numbers and positions.
        for position in message.path().iter().skip(1).step_by(2).map(|position| *position as usize) {
            indexes.push(siblings[..position].iter().filter(|it| !is_implied_entry(it)).count());
            siblings = &siblings[position].nested_type;
        }
        let indexes = if indexes == [0] { &[][..] } else { &indexes };
        write_zigzag(indexes.len() as i64, payload);
        indexes.iter().for_each(|index| write_zigzag(*index as i64, payload));
    }

    pub(crate) fn has_message_after_map(&self) -> bool {
        has_message_after(is_map_entry, &self.written.message_type)
    }
}

pub(super) fn unknown_message() -> Error {
    Error::new("the record names a message that the schema does not have")
}

/// Whether `map<K, V>` in place of the entries that the file spells out would change an index.
pub(super) fn needs_entries(file: &FileDescriptorProto) -> bool {
    has_message_after(is_spelled_entry, &file.message_type)
}

fn has_message_after(is_entry: fn(&DescriptorProto) -> bool, messages: &[DescriptorProto]) -> bool {
    messages.iter().skip_while(|it| !is_entry(it)).any(|it| !is_map_entry(it))
        || messages.iter().any(|it| has_message_after(is_entry, &it.nested_type))
}

pub(super) fn move_implied_entries_last(messages: &mut [DescriptorProto]) {
    for message in messages {
        let implied: Vec<_> = message.nested_type.extract_if(.., |it| is_implied_entry(it)).collect();
        message.nested_type.extend(implied);
        move_implied_entries_last(&mut message.nested_type);
    }
}
