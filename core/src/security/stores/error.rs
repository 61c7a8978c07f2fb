//! Errors of key stores and trust stores. Each text follows the name of the store, and says how to repair it.

use super::Kind;
use crate::text_file::UnmarkedUtf16;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error(
        "it is neither PEM, nor PKCS#12, nor JKS; make a PKCS#12 store with keytool or openssl pkcs12 -export, or give \
         a PEM file"
    )]
    UnknownFormat,
    #[error(transparent)]
    Encoding(#[from] UnmarkedUtf16),
    #[error(
        "it is a JCEKS store, which is not supported; convert it: keytool -importkeystore -srckeystore FILE \
         -srcstoretype JCEKS -destkeystore NEW -deststoretype PKCS12"
    )]
    Jceks,
    #[error("there is no private key in it; a key store needs one with its certificate, and a trust store has none")]
    NoPrivateKey,
    #[error("the private key has no certificate; add it")]
    KeyWithoutCertificate,
    #[error("there is no certificate in it; import the one of the authority that signs your clients")]
    NoCertificate,
    #[error("it cannot be decrypted with its password; correct {setting}")]
    Decryption { setting: String },
    #[error(
        "it is protected in a way that is not supported; convert it: keytool -importkeystore -srckeystore FILE \
         -destkeystore NEW -deststoretype PKCS12"
    )]
    UnsupportedProtection,

    #[error("it is a JKS store, and those need a password; set ssl.keystore.password")]
    JksNeedsPassword,
    #[error("it is a corrupt JKS store; make it anew")]
    JksDamaged,
    #[error("the password is wrong, or the JKS store is corrupt; correct ssl.{0}.password")]
    JksWrongPassword(Kind),
    #[error("the private key in the JKS store cannot be read; set ssl.key.password to the password of the key")]
    JksWrongKeyPassword,

    #[error("it is a certificate in DER, and no store; convert it: openssl x509 -inform DER -in FILE -out NEW")]
    DerCertificate,
    #[error(
        "it is a PKCS#12 store in BER, which is not supported; convert it: keytool -importkeystore -srckeystore FILE \
         -destkeystore NEW -deststoretype PKCS12"
    )]
    Pkcs12InBer,
    #[error(
        "it is DER, but no PKCS#12 store; if it is a private key, convert it, and append its certificate: openssl pkey \
         -inform DER -in FILE -out NEW"
    )]
    NotPkcs12,
    #[error("it is a PKCS#12 store, and those need a password; set ssl.{0}.password")]
    Pkcs12NeedsPassword(Kind),
    #[error("it is a corrupt PKCS#12 store; make it anew")]
    Pkcs12Damaged,
    #[error("the password is wrong, or the PKCS#12 store is corrupt; correct ssl.{0}.password")]
    Pkcs12WrongPassword(Kind),

    #[error(
        "it is PEM, which has no store password; use ssl.key.password for an encrypted key, and remove \
         ssl.keystore.password"
    )]
    PemKeyStorePassword,
    #[error("it is PEM, which has no password; remove ssl.truststore.password")]
    PemTrustStorePassword,
    #[error("there are several private keys in it; leave the one of the certificate")]
    PemSeveralKeys,
    #[error(
        "its key is encrypted in a way that is not supported; convert the key, and append its certificates: openssl \
         pkcs8 -topk8 -provider default -provider legacy -in FILE -out NEW"
    )]
    PemLegacyEncryption,
    #[error("its private key is encrypted; set ssl.key.password")]
    PemNeedsKeyPassword,
    #[error("keys of the form {label:?} are not supported; convert it with openssl pkcs8 -topk8")]
    PemUnsupportedKey { label: String },
    #[error("its PEM is cut off: a BEGIN has no END; copy all of it")]
    PemTruncated,
    #[error("its block {label:?} is corrupt: it is not base64; copy it again")]
    PemNotBase64 { label: String },
}
