//! Keeps a key that the KDC has refused from being sent again. Many KDCs lock an account after a few wrong keys, and
//! then refuse the right one too.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use crate::handles::{Credential, Failure};

/// Codes of `krb5.h`: a failed pre-authentication, and a reply that the key does not decrypt.
const WRONG_KEY: [i32; 2] = [-1_765_328_360, -1_765_328_353];

/// A principal, and the path of its keytab.
type Account = (String, String);

/// It has an entry for each login in the settings.
static REFUSALS: Mutex<BTreeMap<Account, Arc<Mutex<Option<Refusal>>>>> = Mutex::new(BTreeMap::new());

struct Refusal {
    keytab: Option<FileVersion>,
    failure: Failure,
}

#[derive(PartialEq)]
struct FileVersion {
    inode: u64,
    bytes: u64,
    modified_at: Option<SystemTime>,
}

/// Calls `log_in`, unless the KDC has refused the present contents of the keytab.
pub(crate) fn unless_refused(
    principal: &str,
    path: &str,
    log_in: impl FnOnce() -> Result<Credential, Failure>,
) -> Result<Credential, Failure> {
    let account = (principal.to_owned(), path.to_owned());
    let refusal = Arc::clone(REFUSALS.lock().unwrap_or_else(PoisonError::into_inner).entry(account).or_default());
    // Held while the KDC is asked. Otherwise a start would send the key once for each other node.
    let mut refusal = refusal.lock().unwrap_or_else(PoisonError::into_inner);
    let keytab = std::fs::metadata(path).ok();
    let keytab = keytab.map(|it| FileVersion { inode: it.ino(), bytes: it.len(), modified_at: it.modified().ok() });
    if let Some(refusal) = refusal.as_ref().filter(|refusal| refusal.keytab == keytab) {
        return Err(refusal.failure.clone());
    }
    log_in().map_err(|failure| {
        if !WRONG_KEY.contains(&failure.code) {
            return failure;
        }
        let failure = failure.with_remedy(&format!(
            "the KDC has another key than {path}, so export that again; a node tries again when the file changes"
        ));
        *refusal = Some(Refusal { keytab, failure: failure.clone() });
        failure
    })
}
