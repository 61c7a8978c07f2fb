//! Tries the object store of tiered storage with the broker's own settings and credentials.

use std::sync::Arc;
use std::time::Instant;

use corelane_core::config::{BrokerConfig, Notice, NoticeKind, StoreConfig};
use corelane_core::remote::store::{StoreCall, StoreError, StoreFault};
use corelane_store::BlockingStore;
use corelane_tools::support::random::random_bits;

use super::finding::{Finding, Outcome, Unknown};
use crate::own_store::Evidence;

const CONTENTS: &[u8] = b"`corelane check` has written this object. It may be deleted.\n";

/// Tiered storage in a broker's settings.
pub(super) enum Tiering {
    On(Arc<StoreConfig>, Evidence),
    /// Some of its settings are there, but not its switch.
    Off,
}

impl Tiering {
    pub(super) fn of(config: &BrokerConfig, notices: &[Notice]) -> Option<Self> {
        match &config.remote {
            Some(remote) => Some(Self::On(Arc::clone(&remote.store), Evidence::of(config))),
            None => has_unused_settings(notices).then_some(Self::Off),
        }
    }

    pub(super) fn check(&self, may_write: bool) -> Outcome {
        match self {
            Self::On(store, evidence) => probe(store, evidence, may_write),
            Self::Off => Ok(Finding::note(
                "not tried, because tiered storage is off",
                "The other settings of tiered storage have no effect.",
                "set remote.log.storage.system.enable=true, or correct its spelling",
            )),
        }
    }
}

fn has_unused_settings(notices: &[Notice]) -> bool {
    notices.iter().any(|notice| matches!(notice.kind, NoticeKind::TieringIsOff(_)))
}

/// Without `may_write`, it only reads.
fn probe(config: &StoreConfig, evidence: &Evidence, may_write: bool) -> Outcome {
    // Nodes may be checked at the same time.
    let bits = random_bits().map_err(|failure| Unknown(failure.to_string()))?;
    let key = format!("{}corelane-check-{bits:032x}", config.key_prefix);
    let found = BlockingStore::open(config).map_err(|error| ("opened", error)).and_then(|store| {
        let found = if may_write { write_and_read(&store, &key) } else { look_up(&store, &key) }?;
        evidence.check(config, &store).map(|()| found).map_err(|error| ("used", error))
    });
    Ok(match found {
        Ok(found) => Finding::fine(format!("{config}: {found}")),
        Err((verb, error)) => Finding::fails(format!("{config} cannot be {verb}"), error.message),
    })
}

/// The step that failed, as a participle, and its error.
type Failed = (&'static str, StoreError);

fn write_and_read(store: &BlockingStore, key: &str) -> Result<String, Failed> {
    // At a write, SeaweedFS creates a missing bucket, or calls it forbidden.
    if let Err(error) = read(store, key)
        && matches!(error.fault, StoreFault::NoBucket | StoreFault::Unavailable)
    {
        return Err(("written to", error));
    }
    let put = StoreCall::Put { key: key.to_owned(), contents: CONTENTS.into() };
    store.call(put).map_err(|error| ("written to", error))?;
    let began = Instant::now();
    let read = read(store, key);
    let read_ms = began.elapsed().as_millis();
    let deleted = store.call(StoreCall::Delete { keys: vec![key.to_owned()] });
    read.map_err(|error| ("read", error))?;
    deleted.map_err(|error| ("cleaned up", error))?;
    // Without the right to list, S3 reports an absent object as forbidden.
    look_up(store, key)?;
    Ok(format!("an object was written, read in {read_ms} ms, and deleted"))
}

fn look_up(store: &BlockingStore, key: &str) -> Result<String, Failed> {
    match read(store, key) {
        Err(error) if error.fault == StoreFault::NotFound => Ok("it answers; writes were not tried".to_owned()),
        Err(error) => Err(("read", error)),
        Ok(()) => {
            Err(("cleaned up", StoreError::new(StoreFault::Damaged, format!("{key} is there after its deletion"))))
        }
    }
}

fn read(store: &BlockingStore, key: &str) -> Result<(), StoreError> {
    let bytes = CONTENTS.len() as u64;
    // Consumers are served by ranges, which not every store or proxy passes on.
    let contents = store.call(StoreCall::Get { key: key.to_owned(), range: Some(1..bytes), bytes_max: bytes })?;
    if contents[..] == CONTENTS[1..] {
        return Ok(());
    }
    Err(StoreError::new(StoreFault::Damaged, format!("{key} came back with other bytes than were written")))
}
