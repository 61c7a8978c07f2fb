//! The names and the guard of a tail journal, which has the only copy of acknowledged records after `kill -9`.

use super::ring::header_block;
use super::{RING_START, Token, VERSION, file_name};
use crate::base::ShardId;
use crate::limits::BLOCK_BYTES;
use crate::log::blocks::{Block, zeros};

/// Guards and tokens name a shard that is this much higher, so that no journal of strict topics has their number.
const SHARD_OFFSET: u16 = 1 << 15;
/// The last 13 digits of a token have four of the salt, and a number.
const SALTS: u64 = 10_000;
const NUMBERS: u64 = 1_000_000_000;
const FOLDER_PREFIX: &str = "corelane_tail_";
/// Kafka refuses a folder without a hyphen, and prints its name.
const FOLDER_SUFFIX: &str = "_run_corelane_log_replay_first";

/// The tail journal of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TailJournalId(u16);

impl TailJournalId {
    /// The name of the journal in its [folder](Self::folder).
    pub const FILE: &str = "journal";

    #[must_use]
    pub fn new(ShardId(shard): ShardId) -> Self {
        Self(shard)
    }

    /// The journal whose folder or guard has this name.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        let of_folder = || name.strip_prefix(FOLDER_PREFIX)?.strip_suffix(FOLDER_SUFFIX)?.parse().ok();
        let of_guard = || name.strip_prefix(super::NAME_PREFIX)?.parse::<u16>().ok()?.checked_sub(SHARD_OFFSET);
        of_folder().or_else(of_guard).filter(|shard| *shard < SHARD_OFFSET).map(Self)
    }

    /// The tail journal that a token names, if any.
    #[must_use]
    pub fn of_token(token: Token) -> Option<Self> {
        token.shard()?.0.checked_sub(SHARD_OFFSET).map(Self)
    }

    /// The name of its folder in the data directory.
    #[must_use]
    pub fn folder(self) -> String {
        format!("{FOLDER_PREFIX}{}{FOLDER_SUFFIX}", self.0)
    }

    /// The name of its guard in the data directory. Format version 5 takes that file for a journal.
    #[must_use]
    pub fn guard(self) -> String {
        file_name(self.named_shard())
    }

    /// The token with that number, for the file with that salt. It must exist only while that file does.
    #[must_use]
    pub fn token(self, salt: u64, number: u64) -> Token {
        Token::new(self.named_shard(), salt % SALTS * NUMBERS + number % NUMBERS)
    }

    /// Whether the file with that salt has given out the token. A folder may come from another data directory.
    #[must_use]
    pub fn has_given(self, salt: u64, token: Token) -> bool {
        (self.token(salt, 0)..=self.token(salt, NUMBERS - 1)).contains(&token)
    }

    fn named_shard(self) -> ShardId {
        ShardId(SHARD_OFFSET + self.0)
    }
}

/// A guard of at least `bytes`. Format version 5 refuses a later version only in a file that is longer than its
/// headers.
#[must_use]
pub fn guard_contents(bytes: u64) -> Vec<Block> {
    let mut blocks = zeros(bytes.max((RING_START + BLOCK_BYTES) as u64));
    blocks.splice(..1, header_block(VERSION + 1, 0, 0));
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::blocks::bytes_of;
    use crate::log::journal::{JournalError, is_file_name, read};

    #[test]
    fn each_name_leads_back_to_its_journal_and_to_no_other() {
        let id = TailJournalId::new(ShardId(7));
        assert_eq!([id.folder(), id.guard()].map(|name| TailJournalId::of_name(&name)), [Some(id); 2]);
        assert_eq!(TailJournalId::of_token(id.token(u64::MAX, u64::MAX)), Some(id));
        assert_eq!([8, 9, 10].map(|salt| id.has_given(salt, id.token(9, 5))), [false, true, false]);
        assert!(!id.folder().contains('-') && !is_file_name(&id.guard()));
        assert_eq!(TailJournalId::of_name(&file_name(ShardId(7))), None);
        assert_eq!([Token::new(ShardId(7), 1), Token::LOST].map(TailJournalId::of_token), [None; 2]);
    }

    #[test]
    fn a_reader_of_journals_refuses_the_guard() {
        assert_eq!(read(bytes_of(&guard_contents(0))).error, Some(JournalError::Version(2)));
    }
}
