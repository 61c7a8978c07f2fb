//! Removes the tokens of the last run at a start, and notices those whose journal is missing, and the members
//! of a tail journal whose folder is missing.
//!
//! | step | in the log's folder | a crash here |
//! | --- | --- | --- |
//! | the start refuses the directory | the token | it is refused again |
//! | the operator creates [`ACCEPTANCE`], and a start renames the token | [`Token::LOST`] | the next start renames the rest |
//! | that file is removed | the same | the log still counts as lost |
//! | the loss is reported, and the log is opened | no token | nothing is left to do |

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use corelane_core::limits::FILES_AT_ONCE_MAX;
use corelane_core::log::PreviousRun;
use corelane_core::log::journal::{TailJournalId, Token, file_name};
use corelane_core::log::names::{DirectoryStage, PartitionDirectory, SegmentFile};

use crate::storage::disk::CLEAN_SHUTDOWN;
use crate::storage::disk::behind::files as tail_files;
use crate::storage::disk::run_file::RunFile;
use crate::storage::disk::segment_files::remove_all;
use crate::sys::{DirectoryEntry, OpenMode, Sys};
use crate::task_sync::for_each_at_most;

/// The file in a data directory with which an operator accepts the loss of its journals, for one start.
pub(super) const ACCEPTANCE: &str = "accept-journal-loss";

/// The live folders of a data directory, with their tokens.
type Tokens<'a> = BTreeMap<&'a str, Vec<Token>>;

/// The journals that a start has replayed.
#[derive(Default)]
pub(super) struct Replayed<'a> {
    /// Those of strict topics.
    pub(super) names: Vec<&'a str>,
    /// The tail journals, with their salts.
    pub(super) tails: Vec<(TailJournalId, u64)>,
    /// The folders that they list.
    pub(super) members: Vec<(TailJournalId, String)>,
}

impl Replayed<'_> {
    fn is_empty(&self) -> bool {
        self.names.is_empty() && self.tails.is_empty()
    }

    /// Says which log has not got the records of its tail journal, if any, and how an operator repairs that.
    fn lack(&self, found: &Tokens<'_>, previous: PreviousRun) -> Option<String> {
        let missing_tail = |token: &Token| TailJournalId::of_token(*token).and(self.missing(*token));
        let mut lacking = found.iter().filter_map(|(folder, all)| Some((folder, all.iter().find_map(missing_tail)?)));
        if let Some((folder, journal)) = lacking.next() {
            let logs = lacking.count() + 1;
            return Some(format!(
                "{journal} is missing or empty, so {folder} may lack acknowledged records (logs in that state: {logs}). \
                 Restore that journal, or move the partition's folder back to the data directory that has it"
            ));
        }
        let mut gone = self.members.iter().filter(|(id, folder)| {
            let Some(tokens) = found.get(folder.as_str()) else { return true };
            let has_token = tokens.iter().any(|token| TailJournalId::of_token(*token) == Some(*id));
            // A token is not synced, so a loss of power may take it and leave the list.
            if !has_token && previous == PreviousRun::OtherBoot {
                tracing::warn!(%folder, "a busy log has no file *.txnindex.cleaned, so it may lack its last records");
                return false;
            }
            !has_token
        });
        let (id, folder) = gone.next()?;
        Some(format!(
            "{} may have the only copy of acknowledged records of {folder}, but that folder is gone or unreadable, was \
             replaced, or has lost its file *.txnindex.cleaned (logs in that state: {}). Put it back as it was, and \
             run `corelane log replay` on this data directory before you move it",
            id.folder(),
            gone.count() + 1
        ))
    }

    /// The path in the data directory of a token's journal, if it was not replayed.
    fn missing(&self, token: Token) -> Option<String> {
        let Some(id) = TailJournalId::of_token(token) else {
            return token.shard().map(file_name).filter(|name| !self.names.contains(&name.as_str()));
        };
        let is_replayed = self.tails.iter().any(|(tail, salt)| tail.has_given(*salt, token));
        (!is_replayed).then(|| format!("{}/{}", id.folder(), TailJournalId::FILE))
    }
}

/// Removes all tokens from the folders among `names`, once the journals are `replayed`. Returns how the logs must be
/// recovered.
///
/// # Errors
/// The disk fails, or a journal that may have the only copy of records is not with its log. No token is removed then.
pub(super) async fn settle_tokens<S: Sys>(
    sys: &S,
    root: &Path,
    names: &[DirectoryEntry],
    replayed: &Replayed<'_>,
    mut previous: PreviousRun,
) -> io::Result<PreviousRun> {
    let mut found = find_tokens(sys, root, names).await?;
    let is_accepted = names.iter().any(|entry| entry.name == ACCEPTANCE);
    let holders = found.values().filter(|tokens| !tokens.is_empty()).count();
    let missing_journal = |token: &Token| replayed.missing(*token);
    if let Some(lack) = replayed.lack(&found, previous) {
        if !is_accepted {
            return Err(io::Error::other(format!(
                "{lack}. To go on without those records, create the empty file {}; other replicas may have them",
                root.join(ACCEPTANCE).display()
            )));
        }
        let cause = lack.split(". ").next();
        tracing::warn!(cause, "the loss of a tail journal is accepted; logs may lack their last records");
        // Order: segments end anywhere, and other files are ahead of them. Later starts must know that without the
        // tokens.
        RunFile { boot_id: String::new(), ..RunFile::read(sys, root).await? }.write(sys, root).await?;
        remove_all(sys, [root.join(CLEAN_SHUTDOWN)]).await?;
        previous = PreviousRun::OtherBoot;
    }
    let mut orphans =
        found.iter().filter_map(|(folder, tokens)| Some((folder, tokens.iter().find_map(missing_journal)?)));
    let may_lack_records = previous == PreviousRun::OtherBoot;
    if let Some((folder, journal)) = orphans.next() {
        if !may_lack_records {
            tracing::warn!(path = %root.join(journal).display(),
                "a journal is missing; the machine has not crashed, so the segments have its records");
        } else if !is_accepted {
            return Err(refusal(root, &journal, folder, orphans.count() + 1));
        }
    } else if may_lack_records && replayed.is_empty() && holders > 0 {
        tracing::warn!(path = %root.display(), logs = holders,
            "a release of format version 4 has used a journal here, and none is left. That is normal after five idle minutes; but \
             if the directory was copied without its hidden files, strict topics may lack acknowledged records");
    }
    // Order: if this start is interrupted, the next one would miss the tokens of those that are still listed.
    for members in replayed.members.chunk_by(|(a, _), (b, _)| a == b) {
        let (id, _) = members[0];
        tail_files::unlist_members(sys, root, id).await?;
    }
    // A killed run may have removed a token, or renamed its folder, without a sync. That token must not return either.
    let syncs_all = is_accepted || !replayed.is_empty();
    if syncs_all {
        sys.sync_directory(root.to_owned()).await?;
    }
    found.retain(|_, tokens| syncs_all || !tokens.is_empty());
    for_each_folder(found.keys().copied().collect(), async |name| {
        let folder = root.join(name);
        if let Some(token) = found[name].iter().find(|token| may_lack_records && missing_journal(token).is_some()) {
            sys.rename(folder.join(token.file().name()), folder.join(Token::LOST.file().name())).await?;
        }
        remove_all(sys, found[name].iter().map(|token| folder.join(token.file().name()))).await?;
        sys.sync_directory(folder).await
    })
    .await
    .map(|()| previous)
}

/// Whether the log in a folder may lack records, because the loss of its journal was accepted.
pub(crate) async fn has_lost_journal<S: Sys>(sys: &S, folder: &Path) -> io::Result<bool> {
    match sys.open(folder.join(Token::LOST.file().name()), OpenMode::Read).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        opened => opened.map(|_| true),
    }
}

fn refusal(root: &Path, journal: &str, folder: &str, logs: usize) -> io::Error {
    io::Error::other(format!(
        "{journal} is missing or empty, so {folder} may lack acknowledged records (logs in that state: {logs}). If the \
         directory is a copy, copy it again with its hidden files, as `cp -a OLD/. NEW` does. To go on without those \
         records, create the empty file {} and start again; a broker fetches them from the other replicas",
        root.join(ACCEPTANCE).display()
    ))
}

async fn find_tokens<'a, S: Sys>(sys: &S, root: &Path, names: &'a [DirectoryEntry]) -> io::Result<Tokens<'a>> {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};

    let is_live = |name: &&str| PartitionDirectory::parse(name).is_some_and(|it| it.stage == DirectoryStage::Live);
    let found = RefCell::new(BTreeMap::new());
    for_each_folder(names.iter().map(|entry| entry.name.as_str()).filter(is_live).collect(), async |name| {
        let files = match sys.list(root.join(name)).await {
            // This error concerns only one log, and opening that log reports it.
            Err(error) if matches!(error.kind(), NotADirectory | NotFound | PermissionDenied) => return Ok(()),
            files => files?,
        };
        let tokens = files.iter().filter_map(|file| Token::of(SegmentFile::parse(&file.name)?));
        let tokens: Vec<Token> = tokens.filter(|token| *token != Token::LOST).collect();
        found.borrow_mut().insert(name, tokens);
        Ok(())
    })
    .await?;
    Ok(found.into_inner())
}

async fn for_each_folder<'a>(names: Vec<&'a str>, work: impl AsyncFn(&'a str) -> io::Result<()>) -> io::Result<()> {
    let failure = Cell::new(None);
    let one = async |name: &'a str| {
        if let Err(error) = work(name).await {
            failure.set(Some(io::Error::new(error.kind(), format!("{name}: {error}"))));
        }
    };
    for_each_at_most(FILES_AT_ONCE_MAX, names, &one).await;
    failure.take().map_or(Ok(()), Err)
}
