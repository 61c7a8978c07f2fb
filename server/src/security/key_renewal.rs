//! Keeps the keys current by which bearer tokens are checked. Shard 0 does it for all.
//!
//! | when | the keys are read |
//! | --- | --- |
//! | the start | or there is none |
//! | each `sasl.oauthbearer.jwks.endpoint.refresh.ms`, a file every few seconds | the old ones stay if that fails |
//! | a token names an unknown key | before it is refused, but not all the time |

use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use corelane_core::base::ShardId;
use corelane_core::config::KeyLocation;
use corelane_core::limits::{KEY_FILE_LOOK_MS, KEY_RENEWAL_MS_MIN};
use corelane_core::security::oauth::KeySet;

use crate::settings::token_keys::asked;
use crate::shard::calls::{RenewTokenKeys, Serve, TakeTokenKeys};
use crate::shard::{Shard, ShardSys};

/// Reads the keys of a listener again now and then, until the node stops. On shard 0.
pub(crate) async fn keep<S: ShardSys>(shard: Rc<Shard<S>>, listener: usize) {
    let Some(source) = shard.settings.config.key_source(listener) else { return };
    let pause_ms = match source.place {
        KeyLocation::File(_) => KEY_FILE_LOOK_MS,
        KeyLocation::Url(_) => source.refresh_ms,
    };
    while !shard.stopping.get() {
        shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms)).await;
        renew(&shard, listener).await;
    }
}

async fn renew<S: ShardSys>(shard: &Rc<Shard<S>>, listener: usize) {
    let Some(source) = shard.settings.config.key_source(listener) else { return };
    let document = match &source.place {
        KeyLocation::File(path) => {
            let read = shard.sys.read_file(PathBuf::from(path)).await;
            read.and_then(|document| document.ok_or(io::ErrorKind::NotFound.into())).map(Vec::from)
        }
        KeyLocation::Url(url) => shard.sys.download(asked(source, url)).await,
    };
    match document.map_err(|error| error.to_string()).and_then(|document| KeySet::parse(&document)) {
        Ok(keys) => {
            shard.key_renewals.told.take();
            let is_new = shard.token_keys.borrow().get(listener).is_none_or(|known| **known != keys);
            if is_new {
                tracing::info!(place = %source.place, ?keys, "the keys for tokens have changed");
                let keys = Arc::new(keys);
                for to in shard.everybody() {
                    Box::pin(shard.call(to, TakeTokenKeys(listener, Arc::clone(&keys)))).await;
                }
            }
        }
        Err(why) => {
            if shard.key_renewals.told.borrow().as_ref() != Some(&why) {
                tracing::warn!(place = %source.place, %why, "the keys for tokens cannot be read again; the old ones stay");
            }
            shard.key_renewals.told.replace(Some(why));
        }
    }
}

impl<S: ShardSys> Serve<S> for RenewTokenKeys {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        let (now, last) = (shard.sys.now(), &shard.key_renewals.last);
        // Anybody can send a token that names an unknown key.
        if last.get().is_none_or(|last| now >= last.plus_ms(KEY_RENEWAL_MS_MIN)) {
            last.set(Some(now));
            renew(shard, self.0).await;
        }
    }
}

impl<S: ShardSys> Serve<S> for TakeTokenKeys {
    async fn serve(self, shard: &Rc<Shard<S>>, _: ShardId) {
        shard.token_keys.borrow_mut().set(self.0, self.1);
    }
}
