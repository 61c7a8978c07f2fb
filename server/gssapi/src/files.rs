//! Checks of `krb5.conf` and of keytabs. The library's own errors do not say which file is wrong.

use std::ffi::CStr;
use std::path::Path;

use corelane_core::security::kerberos::KerberosError;

use crate::handles::{Credential, Krb5, Usage};
use crate::library::library;

/// Checks that the library can be loaded, and that a keytab has a key of its principal. It blocks.
///
/// # Errors
/// The text names the cause.
pub fn check_keytab(principal: &str, keytab: &str) -> Result<(), KerberosError> {
    settings()?;
    keys(principal, keytab, None).map(drop)
}

/// Loads the library, and reads `krb5.conf`.
pub(crate) fn settings() -> Result<Krb5, KerberosError> {
    library()?;
    let named = std::env::var("KRB5_CONFIG").ok();
    // The library would go on without any settings.
    if let Some(paths) = named.as_ref().filter(|paths| !paths.split(':').any(|path| Path::new(path).exists())) {
        return Err(KerberosError::fatal(format!("KRB5_CONFIG names {paths:?}, which does not exist")));
    }
    let paths = named.as_deref().unwrap_or("/etc/krb5.conf");
    Krb5::new().map_err(|failure| failure.during(&format!("the Kerberos settings in {paths} are unusable")))
}

/// The keys by which a listener verifies tickets.
pub(crate) fn keys(principal: &str, keytab: &str, replay_cache: Option<&str>) -> Result<Credential, KerberosError> {
    let what = || format!("the keytab {keytab} gives no key of {principal}");
    // The library would wait for ever at a pipe.
    if std::fs::metadata(keytab).is_ok_and(|found| !found.is_file()) {
        return Err(KerberosError::fatal(format!("{}: it is not a regular file", what())));
    }
    let name = format!("FILE:{keytab}");
    let mut store: Vec<(&CStr, &str)> = vec![(c"keytab", &name)];
    store.extend(replay_cache.map(|cache| (c"rcache", cache)));
    Credential::acquire(Some(principal), Usage::Accept, &store).map_err(|failure| failure.during(&what()))
}
