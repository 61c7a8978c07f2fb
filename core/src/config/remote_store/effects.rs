//! The effect that each setting of the plugin has here.

use super::{
    BACKEND, BUCKET, CERTIFICATE_CHECK, CREDENTIALS_FILE, ENDPOINT, KEY_ID, KEY_PREFIX, ONLY_S3, PATH_STYLE, PROVIDER,
    REGION, ROOT, SECRET_KEY, SESSION_TOKEN, STORAGE_CLASS,
};

pub(super) enum Effect {
    Acts,
    OfDirectory,
    OfS3,
    Idle(&'static str),
    Refused(&'static str),
}

const UNKNOWN: &str = "neither Corelane nor Aiven's plugin knows it";
const NO_ENCRYPTION: &str = "encryption is off";
const NO_ICEBERG: &str = "segments are stored in Kafka's format";

/// An unknown setting may be a misspelt password.
pub(super) fn is_secret(name: &str) -> bool {
    [KEY_ID, SECRET_KEY, SESSION_TOKEN].contains(&name)
        || matches!(effect(name, ""), Effect::Refused(_) | Effect::Idle(UNKNOWN | NO_ENCRYPTION | NO_ICEBERG))
}

/// The value of `corelane.remote.credentials` for a class of Amazon's SDK that tries exactly one source.
pub(super) fn source_of_class(class: &str) -> Option<&'static str> {
    match class.strip_prefix("software.amazon.awssdk.")? {
        "auth.credentials.EnvironmentVariableCredentialsProvider" => Some("environment"),
        "auth.credentials.WebIdentityTokenFileCredentialsProvider"
        | "services.sts.auth.StsWebIdentityTokenFileCredentialsProvider" => Some("web-identity"),
        "auth.credentials.ContainerCredentialsProvider" => Some("container"),
        "auth.credentials.InstanceProfileCredentialsProvider" => Some("instance"),
        _ => None,
    }
}

pub(super) fn effect(name: &str, value: &str) -> Effect {
    let is = |word: &str| value.is_empty() || value.eq_ignore_ascii_case(word);
    let is_below = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    match name {
        BACKEND | KEY_PREFIX => Effect::Acts,
        ROOT => Effect::OfDirectory,
        BUCKET | REGION | ENDPOINT | PATH_STYLE | STORAGE_CLASS => Effect::OfS3,
        KEY_ID | SECRET_KEY | SESSION_TOKEN | CREDENTIALS_FILE => Effect::OfS3,
        PROVIDER if source_of_class(value).is_some() => Effect::OfS3,
        PROVIDER => Effect::Idle("it does not name one known source; corelane.remote.credentials does"),
        CERTIFICATE_CHECK if is("true") => Effect::OfS3,
        CERTIFICATE_CHECK => Effect::Refused(
            "the store's certificate is always verified. Remove the setting, and name a file with the certificate of \
             its authority in the environment variable AWS_CA_BUNDLE",
        ),
        "encryption.enabled" if is("false") => Effect::Acts,
        "encryption.enabled" => Effect::Refused(
            "segments that the plugin encrypts can be neither read nor written. Use the store's own encryption",
        ),
        "segment.format" if is("kafka") => Effect::Acts,
        "segment.format" => Effect::Refused("Iceberg tables are not supported. The only format is `kafka`"),
        "compression.enabled" | "compression.heuristic.enabled" if value.eq_ignore_ascii_case("false") => Effect::Acts,
        "compression.enabled" | "compression.heuristic.enabled" => {
            Effect::Idle("segments are uploaded as they are; those that Kafka has compressed are read")
        }
        "chunk.size" => Effect::Idle("reads choose their own ranges"),
        "key.prefix.mask" => Effect::Idle("messages show whole keys"),
        "custom.metadata.fields.include" => Effect::Idle("no custom metadata is written; that of Kafka is read"),
        "upload.rate.limit.bytes.per.second" => Effect::Idle("use remote.log.manager.copy.max.bytes.per.second"),
        "storage.overwrite.enabled" => Effect::Idle("every upload has a new name"),
        "storage.s3.multipart.upload.part.size" => Effect::Idle("parts have 8 MiB"),
        "storage.s3.api.call.timeout" | "storage.s3.api.call.attempt.timeout" => {
            Effect::Idle("a call fails when it makes no progress")
        }
        "storage.aws.checksum.check.enabled" | "storage.s3.legacy.md5.plugin.enabled" => {
            Effect::Idle("the checksum of every write is verified")
        }
        _ if is_below(&["fetch.chunk.cache.", "fetch.indexes.cache.", "fetch.manifest.cache."]) => {
            Effect::Idle("there is one cache, of the size corelane.remote.cache.bytes")
        }
        "metrics.num.samples" | "metrics.sample.window.ms" | "metrics.recording.level" => {
            Effect::Idle("metrics are not sampled")
        }
        _ if is_below(&["encryption."]) => Effect::Idle(NO_ENCRYPTION),
        _ if is_below(&["iceberg.", "structure.provider."]) => Effect::Idle(NO_ICEBERG),
        _ if is_below(&["storage.gcs.", "storage.azure."]) => Effect::Refused(ONLY_S3),
        _ if is_below(&["storage.proxy."]) => Effect::Refused("proxies are not supported. Remove the setting"),
        // With a misspelt endpoint or prefix, segments would go to another place.
        _ if is_below(&["storage.", "key."]) => Effect::Refused(
            "it is unknown, and may be meant to say where segments go. If the store has segments already, remove it: \
             it had no effect on them, and a corrected name would hide them. Otherwise correct its name",
        ),
        _ => Effect::Idle(UNKNOWN),
    }
}
