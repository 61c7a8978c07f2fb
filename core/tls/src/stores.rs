//! Finds the key store and the trust store that settings name: those of a listener, or of a client.

use std::io;

use corelane_core::config::{ConfigError, ListenerSecurity};
use corelane_core::security::stores::{KeyEntry, StoreError, read_key_candidates, read_trust_store};

/// How files are read.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<Vec<u8>>;

const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
const TRUSTED: &str = "ssl.truststore.certificates";

/// The pairs of key and certificate that the key store offers; `None` if no key store is set.
pub(crate) fn key_candidates(
    security: &ListenerSecurity,
    read_file: ReadFile<'_>,
) -> Result<Option<Vec<KeyEntry>>, ConfigError> {
    let inline = match (security.set(KEY), security.set(CHAIN)) {
        (None, None) => None,
        (Some(_), None) => {
            return Err(security.error(KEY, "it needs its certificate; set ssl.keystore.certificate.chain"));
        }
        (None, Some(_)) => return Err(security.error(CHAIN, "it needs its private key; set ssl.keystore.key")),
        (Some(key), Some(chain)) => Some((KEY, format!("{key}\n{chain}"))),
    };
    let Some(store) = Store::find(security, "keystore", inline, read_file)? else { return Ok(None) };
    let key_password = security.set("ssl.key.password");
    read_key_candidates(&store.bytes, store.password, key_password).map(Some).map_err(|why| store.error(security, &why))
}

/// The certificates in the trust store; `None` if no trust store is set.
///
/// # Errors
/// A setting or file is invalid. The error names it and the remedy.
pub fn trusted(security: &ListenerSecurity, read_file: ReadFile<'_>) -> Result<Option<Vec<Vec<u8>>>, ConfigError> {
    let inline = security.set(TRUSTED).map(|certificates| (TRUSTED, certificates.to_owned()));
    let Some(store) = Store::find(security, "truststore", inline, read_file)? else { return Ok(None) };
    read_trust_store(&store.bytes, store.password).map(Some).map_err(|why| store.error(security, &why))
}

/// A store as the settings name it.
struct Store<'a> {
    /// The setting that names or contains the store.
    setting: String,
    file: Option<&'a str>,
    bytes: Vec<u8>,
    password: Option<&'a str>,
}

impl<'a> Store<'a> {
    /// `kind` is `keystore` or `truststore`. `inline` is a setting that contains PEM, as name and text.
    fn find(
        security: &'a ListenerSecurity,
        kind: &str,
        inline: Option<(&str, String)>,
        read_file: ReadFile<'_>,
    ) -> Result<Option<Self>, ConfigError> {
        let [location, password, form] = ["location", "password", "type"].map(|name| format!("ssl.{kind}.{name}"));
        let (file, secret) = (security.set(&location), security.set(&password));
        if let Some((setting, text)) = inline {
            if file.is_some() {
                return Err(security.error(&location, &format!("{setting} is set too; remove one of them")));
            }
            if secret.is_some() {
                return Err(security.error(&password, &format!("{setting} has no store password; remove this line")));
            }
            if !security.value(&form).is_some_and(|form| form.eq_ignore_ascii_case("PEM")) {
                return Err(security.error(setting, &format!("this is PEM; add {form}=PEM")));
            }
            return Ok(Some(Self { setting: setting.to_owned(), file, bytes: text.into_bytes(), password: None }));
        }
        let Some(file) = file else {
            return match secret {
                Some(_) => Err(security.error(&password, &format!("there is no store that it opens; set {location}"))),
                None => Ok(None),
            };
        };
        let bytes = read_file(file).map_err(|error| {
            security.error(&location, &format!("{file} cannot be read: {error}; correct the path, or its permissions"))
        })?;
        Ok(Some(Self { setting: location, file: Some(file), bytes, password: secret }))
    }

    fn error(&self, security: &ListenerSecurity, why: &StoreError) -> ConfigError {
        match self.file {
            Some(file) => security.error(&self.setting, &format!("{file}: {why}")),
            None => security.error(&self.setting, &why.to_string()),
        }
    }
}
