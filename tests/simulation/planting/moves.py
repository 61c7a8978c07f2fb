"""Mistakes of moves between disks: records are lost or come back, or a log ends up twice or not at all."""

from .journal import STORAGE, always, before, skipped
from .mistake import Check, Edit, Mistake, Suite

COPY = f"{STORAGE}/jobs/moves/copy.rs"
WRITE_OUT = f"{STORAGE}/local/write/write_out.rs"
SWITCH = f"{STORAGE}/jobs/moves/switch.rs"
SERVICE = "server/src/services/log_moves.rs"
START = "server/src/metadata/interrupted_moves.rs"


def at_every_point(name: str) -> list[Check]:
    return [Check(Suite.SIMULATION, f"journal::moves::{name}", seeds=1)]


THERE_AND_BACK = at_every_point("there_and_back")
MISSING_DISK = at_every_point("either_disk_is_missing")

MISTAKES = {
    "1": Mistake("the copy is not synced", [skipped(COPY, "self.unsynced.push(target);")], THERE_AND_BACK),
    "2": Mistake(
        "the names in the copy are not synced",
        [skipped(COPY, "self.log.sys.sync_directory(path.clone()).await?;")],
        THERE_AND_BACK,
    ),
    "3": Mistake(
        "the copy gets its name before the source's new one is synced",
        [skipped(SWITCH, "sync(&retired.root).await?;")],
        THERE_AND_BACK,
    ),
    "4": Mistake(
        "the copy's new name is not synced",
        [before(SWITCH, "sync(&self.folder.root).await", "return Ok(());")],
        THERE_AND_BACK,
    ),
    "5": Mistake(
        "the target's checkpoints lack the log",
        [skipped(SERVICE, "self.announce().await?;")],
        THERE_AND_BACK,
    ),
    "6": Mistake(
        "the log keeps the token of the source's journal",
        [before(WRITE_OUT, "self.revoke_entries_at_once().await\n", "return Ok(());")],
        THERE_AND_BACK,
    ),
    "7": Mistake(
        "appends still go to the source's active segment",
        [skipped(WRITE_OUT, "self.files.reset(self.machine.borrow().active().base, active_log);")],
        THERE_AND_BACK,
    ),
    "8": Mistake(
        "the target's journal does not sync the log",
        [skipped(WRITE_OUT, "self.leave_journal();")],
        at_every_point("the_journal_of_the_target"),
    ),
    "9": Mistake(
        "direct writes still go to the source",
        [skipped(WRITE_OUT, "self.leave_direct_io(true).await?;")],
        at_every_point("a_log_with_direct_io"),
    ),
    "10": Mistake(
        "a start takes a lone copy for the log",
        [always(START, "self.retired().any(|it| it.id() == copy.id())")],
        MISSING_DISK,
    ),
    "11": Mistake(
        "DeleteRecords stores the new start only in the source",
        [skipped("server/src/replication/deleting.rs",
                 "retention::await_directory(self.shard.partitions.get(key), deadline).await?;")],
        at_every_point("records_are_deleted"),
    ),
    "12": Mistake(
        "a copy goes on after a truncation",
        [skipped(f"{STORAGE}/log/reopen.rs", "self.jobs.moving.is_copy_outdated.set(true);")],
        at_every_point("cluster::a_truncation"),
    ),
    "13": Mistake(
        "the cleaner runs during a copy",
        [skipped(SWITCH, "log.jobs.moving.is_copied.set(true);")],
        at_every_point("a_log_that_is_being_compacted"),
    ),
    "14": Mistake(
        "an error after the commit deletes the copy",
        [Edit(SERVICE, "Err(SwitchError::InDoubt) => return None,",
              "Err(SwitchError::InDoubt) => if PLANTED { io::ErrorKind::Other.into() } else { return None },")],
        at_every_point("either_disk_fails"),
    ),
    "15": Mistake(
        "a move trusts checkpoints with an older log start",
        [before(f"{STORAGE}/log/move_state.rs", "self.jobs.moving.listing.get() == Some(",
                "return self.jobs.moving.listing.get().is_some();")],
        at_every_point("waiting_moves_share"),
    ),
}
