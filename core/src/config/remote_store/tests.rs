use super::*;

const DIRECTORY: &str = "storage.root=/cold";
const S3: &str = "storage.s3.bucket.name=b storage.s3.region=r";
const KEYS: &str = "storage.aws.access.key.id=the-id storage.aws.secret.access.key=the-secret";
const SDK: &str = "software.amazon.awssdk.auth.credentials";

fn parse(settings: &str, source: Option<&str>) -> Result<(StoreConfig, Vec<Remark>), Remark> {
    let pairs = settings.split_whitespace().map(|setting| setting.split_once('=').unwrap());
    StoreConfig::parse(&pairs.map(|(name, value)| remark(name, value)).collect(), source)
}

#[test]
fn a_directory_needs_only_its_root_and_idle_settings_get_notices() {
    let expected = StoreConfig { backend: StoreBackend::Directory("/cold".into()), key_prefix: String::new() };
    assert_eq!(parse(DIRECTORY, None), Ok((expected.clone(), Vec::new())));
    let idle = ["chunk.size=1", "compression.enabled=true", "fetch.chunk.cache.size=1", "new=1", "storage.s3.region=r"];
    let (config, notices) =
        parse(&format!("{DIRECTORY} {BACKEND}={DIRECTORY_CLASS} encryption.enabled=false {}", idle.join(" ")), None)
            .unwrap();
    assert_eq!(config, expected);
    assert_eq!(Vec::from_iter(notices.iter().map(|(name, _)| name)), idle.map(|it| it.split_once('=').unwrap().0));
}

#[test]
fn the_bucket_is_in_the_host_unless_that_cannot_work() {
    for (settings, expected) in [
        (String::new(), "https://b.s3.r.amazonaws.com"),
        (format!("{BUCKET}=a.b"), "https://s3.r.amazonaws.com/a.b"),
        (format!("{REGION}=cn-1"), "https://b.s3.cn-1.amazonaws.com.cn"),
        (format!("{ENDPOINT}=https://store.test:9/"), "https://b.store.test:9"),
        (format!("{ENDPOINT}=https://store.test/s3 {PATH_STYLE}=TRUE"), "https://store.test/s3/b"),
        (format!("{ENDPOINT}=http://minio:9000"), "http://minio:9000/b"),
        (format!("{ENDPOINT}=http://10.0.0.1 {PATH_STYLE}=false"), "http://10.0.0.1/b"),
        (format!("{ENDPOINT}=http://[::1]:9"), "http://[::1]:9/b"),
    ] {
        let (config, _) = parse(&format!("{S3} {KEYS} {settings}"), None).unwrap();
        assert!(matches!(&config.backend, StoreBackend::S3(s3) if s3.bucket_url == expected), "{config}");
        assert!(!format!("{config} {config:?}").contains("the-"));
    }
}

#[test]
fn a_refusal_names_its_setting_and_no_value() {
    let s3 = format!("{S3} {KEYS}");
    for (settings, source, name) in [
        (String::new(), None, ROOT),
        (format!("{DIRECTORY} {s3}"), None, ROOT),
        (format!("{BACKEND}=the-.GcsStorage"), None, BACKEND),
        (format!("{BACKEND}=the-class"), None, BACKEND),
        ("storage.azure.account.key=the-key".to_owned(), None, "storage.azure.account.key"),
        (format!("{DIRECTORY} encryption.enabled=true"), None, "encryption.enabled"),
        (format!("{DIRECTORY} segment.format=iceberg"), None, "segment.format"),
        (format!("{DIRECTORY} key.prefx=the-prefix"), None, "key.prefx"),
        (format!("{DIRECTORY} {KEY_PREFIX}=/a"), None, KEY_PREFIX),
        (format!("{DIRECTORY} {KEY_PREFIX}=../a"), None, KEY_PREFIX),
        (format!("{s3} storage.s3.endpoint=the-url"), None, "storage.s3.endpoint"),
        (format!("{s3} {ENDPOINT}=https://user:the-password@host"), None, ENDPOINT),
        (format!("{s3} {ENDPOINT}=host:9000"), None, ENDPOINT),
        (format!("{s3} {REGION}=host/"), None, REGION),
        (format!("{s3} {STORAGE_CLASS}=GLACIER"), None, STORAGE_CLASS),
        (format!("{s3} {CERTIFICATE_CHECK}=false"), None, CERTIFICATE_CHECK),
        (format!("{s3} {CREDENTIALS_FILE}=the-file"), None, CREDENTIALS_FILE),
        (s3.clone(), Some("instance"), SOURCE),
        (format!("{S3} {KEY_ID}=the-id"), None, SECRET_KEY),
        (S3.to_owned(), None, SOURCE),
        (format!("{S3} {PROVIDER}={SDK}.DefaultCredentialsProvider"), None, SOURCE),
        (S3.to_owned(), Some("default"), SOURCE),
        (S3.to_owned(), Some("file"), CREDENTIALS_FILE),
    ] {
        let (refused, message) = parse(&settings, source).unwrap_err();
        assert!(refused == name && !message.contains("the-"), "{settings}: {refused}: {message}");
    }
}

#[test]
fn a_class_with_one_source_selects_it_unless_another_is_set() {
    for (class, named, expected) in [
        ("EnvironmentVariable", None, CredentialSource::Environment),
        ("WebIdentityTokenFile", None, CredentialSource::WebIdentity),
        ("Container", None, CredentialSource::Container),
        ("InstanceProfile", None, CredentialSource::Instance),
        ("InstanceProfile", Some("environment"), CredentialSource::Environment),
    ] {
        let (config, notices) = parse(&format!("{S3} {PROVIDER}={SDK}.{class}CredentialsProvider"), named).unwrap();
        assert!(matches!(&config.backend, StoreBackend::S3(s3) if s3.credentials == expected), "{class}");
        assert_eq!(notices.len(), usize::from(named.is_some()), "{class}");
    }
}

#[test]
fn a_misspelt_prefix_is_safer_removed_than_corrected() {
    let (_, message) = parse(&format!("{DIRECTORY} storage.key.prefix=a/"), None).unwrap_err();
    assert!(message.contains("If the store has segments already, remove it"), "{message}");
}

#[test]
fn keys_and_unknown_settings_are_secret() {
    for name in [KEY_ID, SECRET_KEY, SESSION_TOKEN, "storage.aws.secret", "iceberg.catalog.token", "new"] {
        assert!(StoreConfig::is_secret(name), "{name}");
    }
    for name in [ROOT, BUCKET, KEY_PREFIX, CREDENTIALS_FILE, "chunk.size", "encryption.enabled"] {
        assert!(!StoreConfig::is_secret(name), "{name}");
    }
}
