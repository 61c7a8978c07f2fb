//! Checks of `krb5.conf` and of keytabs. The library's own errors do not say which file is wrong.

use std::path::Path;

use corelane_core::security::kerberos::KerberosError;

use crate::krb5::{Keytab, Krb5};
use crate::library::library;

/// Checks that the library can be loaded, and that a keytab has a key of its principal. It blocks.
///
/// # Errors
/// The text names the cause.
pub fn check_keytab(principal: &str, keytab: &str) -> Result<(), KerberosError> {
    keys(&settings()?, principal, keytab).map(drop)
}

/// The default realm of `krb5.conf`, if that is usable and has one. It blocks.
pub fn default_realm() -> Option<String> {
    settings().ok()?.default_realm()
}

/// Loads the library, and reads `krb5.conf`.
pub(crate) fn settings() -> Result<Krb5, KerberosError> {
    library()?;
    let named = std::env::var("KRB5_CONFIG").ok();
    // The library would go on without any settings.
    if let Some(paths) = named.as_ref().filter(|paths| !paths.split(':').any(|path| Path::new(path).exists())) {
        let why = format!("KRB5_CONFIG or -Djava.security.krb5.conf names {paths:?}, which does not exist");
        return Err(KerberosError::fatal(why));
    }
    let paths = named.as_deref().unwrap_or("/etc/krb5.conf");
    Krb5::new().map_err(|failure| failure.during(&format!("the Kerberos settings in {paths} are unusable")))
}

/// The keys of `principal`, without those of others in the file.
pub(crate) fn keys<'a>(krb5: &'a Krb5, principal: &str, keytab: &str) -> Result<Keytab<'a>, KerberosError> {
    let what = || format!("the keytab {keytab} gives no key of {principal}");
    // The library would wait for ever at a pipe.
    if std::fs::metadata(keytab).is_ok_and(|found| !found.is_file()) {
        return Err(KerberosError::fatal(format!("{}: it is not a regular file", what())));
    }
    krb5.keys_of(principal, keytab).map_err(|failure| failure.during(&what()))
}
