//! How bearer tokens are checked on a listener with OAUTHBEARER.
//!
//! Kafka accepts unsigned tokens if no validator is configured, and opens the URLs that a JVM property allows. Here
//! each needs an explicit setting. As in Kafka 4.4, the broker does not start without an expected issuer and audience.

use super::broker::{BrokerConfig, Reader};
use super::definition::elements;
use super::listener::Listener;
use super::security::ListenerSecurity;
use crate::security::oauth::TokenRules;
use std::collections::BTreeMap;
use std::fmt;

const MECHANISM: &str = "oauthbearer";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
pub(super) const CALLBACK: &str = "sasl.server.callback.handler.class";
const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const RETRY: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms";
const RETRY_MAX: &str = "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const CLOCK_SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
const NAME_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
const SCOPE_CLAIM: &str = "sasl.oauthbearer.scope.claim.name";
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
const ALLOWED_URLS: &str = "corelane.oauthbearer.allowed.urls";
const UNSIGNED: &str = "corelane.oauthbearer.unsigned.tokens";

/// Settings that act on listeners with OAUTHBEARER only.
pub(super) const OF_OAUTHBEARER: &[&str] = &[
    URL,
    REFRESH,
    RETRY,
    RETRY_MAX,
    ISSUER,
    AUDIENCE,
    ANY_ISSUER,
    ANY_AUDIENCE,
    CLOCK_SKEW,
    NAME_CLAIM,
    SCOPE_CLAIM,
    VALIDATOR,
    ALLOWED_URLS,
    UNSIGNED,
];

/// Kafka's classes whose checks this broker implements.
const CALLBACKS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];
const VALIDATORS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

/// How tokens are checked on one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OauthConfig {
    /// The required claims.
    pub rules: TokenRules,
    /// The source of the signing keys; `None` if tokens are unsigned.
    pub keys: Option<KeySource>,
}

/// Where the keys of an identity provider are published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySource {
    pub location: KeyLocation,
    /// The location for messages, without secrets from config providers.
    pub shown: String,
    /// Interval at which the keys are fetched again.
    pub refresh_ms: u64,
    /// Delay of the first retry after a failed fetch.
    pub retry_ms: u64,
    /// Time after which retries stop.
    pub retry_ms_max: u64,
    /// The authorities trusted for an HTTPS URL; `None` for those of the system.
    pub trust_store: Option<TrustStore>,
}

/// Where to look for keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyLocation {
    /// A file, by its path.
    File(String),
    /// A document by HTTP or HTTPS.
    Url(String),
}

impl fmt::Display for KeyLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(location) | Self::Url(location) => f.write_str(location),
        }
    }
}

/// A file with certificates of authorities.
#[derive(Clone, PartialEq, Eq)]
pub struct TrustStore {
    pub path: String,
    pub password: Option<String>,
}

/// Its password is not shown.
impl fmt::Debug for TrustStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path)
    }
}

impl BrokerConfig {
    /// The source of a listener's signing keys; `None` if it accepts no tokens, or unsigned ones.
    #[must_use]
    pub fn key_source(&self, listener: usize) -> Option<&KeySource> {
        self.sasl(listener)?.oauth.as_ref()?.keys.as_ref()
    }
}

impl Reader {
    /// How tokens are checked on `listener`; `options` are those of the login module.
    pub(super) fn oauth(
        &mut self,
        listener: &Listener,
        security: &ListenerSecurity,
        options: &BTreeMap<String, String>,
    ) -> OauthConfig {
        let own = |name| security.of_mechanism(MECHANISM, name).filter(|text| !text.trim().is_empty());
        let number = |name| own(name).and_then(|text| text.parse::<i64>().ok()).unwrap_or_default();
        let time_ms = |name| u64::try_from(number(name)).unwrap_or_default();
        let is_set = |name| own(name) == Some("true");
        for (name, known) in [(CALLBACK, CALLBACKS), (VALIDATOR, VALIDATORS)] {
            if own(name).is_some_and(|class| !known.contains(&class)) {
                let message = format!("a Java class of your own cannot check tokens here; set it to {}", known[0]);
                self.errors.push(security.error_of_mechanism(MECHANISM, name, &message));
            }
        }
        let mut rules = TokenRules {
            issuer: own(ISSUER).map(str::to_owned),
            audience: own(AUDIENCE).map(|list| elements(list).map(str::to_owned).collect()),
            clock_skew_seconds: number(CLOCK_SKEW).max(0),
            name_claim: own(NAME_CLAIM).unwrap_or("sub").trim().to_owned(),
            scope_claim: own(SCOPE_CLAIM).unwrap_or("scope").trim().to_owned(),
        };
        let Some(url) = own(URL).map(str::trim) else {
            if self.flag(UNSIGNED) {
                self.unsigned(security, options, &mut rules);
                let message = format!(
                    "{UNSIGNED}: everybody can be anybody on {listener}, because its tokens need no signature; use it for tests \
                     only"
                );
                self.notice(UNSIGNED, message);
            } else {
                let message = format!(
                    "{listener} has OAUTHBEARER, and nothing says by which keys its tokens are signed; add a line {URL}= with \
                     the address of your identity provider's JSON Web Key Set"
                );
                self.errors.push(security.error(MECHANISMS, &message));
            }
            return OauthConfig { rules, keys: None };
        };
        let mut refuse = |name, message: &str| self.errors.push(security.error_of_mechanism(MECHANISM, name, message));
        for (is_missing, name, otherwise) in
            [(rules.issuer.is_none(), ISSUER, ANY_ISSUER), (rules.audience.is_none(), AUDIENCE, ANY_AUDIENCE)]
        {
            if is_missing && !is_set(otherwise) {
                refuse(URL, &format!("tokens of your provider for others would count here too; add a line {name}="));
            }
        }
        let location = match url.split_once(':') {
            Some(("file", path)) => KeyLocation::File(path.strip_prefix("//").unwrap_or(path).to_owned()),
            Some(("http" | "https", _)) => KeyLocation::Url(url.to_owned()),
            _ => {
                refuse(URL, "it must begin with file:, http: or https:");
                KeyLocation::File(String::new())
            }
        };
        let trust_store = options
            .get("ssl.truststore.location")
            .map(|path| TrustStore { path: path.clone(), password: options.get("ssl.truststore.password").cloned() });
        if !elements(self.text(ALLOWED_URLS)).any(|allowed| allowed == url) {
            let message = format!(
                "it is not among the URLs that this broker may open; add a line {ALLOWED_URLS}={url} (Java's brokers have \
                 -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls instead)"
            );
            self.errors.push(security.error_of_mechanism(MECHANISM, URL, &message));
        }
        if self.flag(UNSIGNED) {
            self.fail(UNSIGNED, format!("{URL} is set too; remove one of them"));
        }
        let keys = KeySource {
            shown: security.written_of_mechanism(MECHANISM, URL).map_or_else(|| location.to_string(), str::to_owned),
            location,
            refresh_ms: time_ms(REFRESH).max(1_000),
            retry_ms: time_ms(RETRY).max(1),
            retry_ms_max: time_ms(RETRY_MAX),
            trust_store,
        };
        OauthConfig { rules, keys: Some(keys) }
    }

    /// Applies the options of Kafka's validator for unsigned tokens.
    fn unsigned(&mut self, security: &ListenerSecurity, options: &BTreeMap<String, String>, rules: &mut TokenRules) {
        for (option, value) in options.iter().filter(|(option, _)| option.starts_with("unsecuredValidator")) {
            match option.as_str() {
                "unsecuredValidatorPrincipalClaimName" => rules.name_claim.clone_from(value),
                "unsecuredValidatorScopeClaimName" => rules.scope_claim.clone_from(value),
                "unsecuredValidatorAllowableClockSkewMs" if value.parse::<i64>().is_ok_and(|ms| ms >= 0) => {
                    rules.clock_skew_seconds = value.parse::<i64>().unwrap_or_default() / 1_000;
                }
                _ => {
                    let message = format!("the option {option} is not supported, or has a wrong value; remove it");
                    self.errors.push(security.error_of_mechanism(MECHANISM, "sasl.jaas.config", &message));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BrokerConfig, parse_properties};

    const LISTENER: &str = "listeners=EXTERNAL://localhost:1\nlistener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT\n\
                            sasl.enabled.mechanisms=OAUTHBEARER\n";
    const SOURCE: &str = "sasl.oauthbearer.jwks.endpoint.url=https://idp/keys\n\
                          corelane.oauthbearer.allowed.urls=file:/x,https://idp/keys\n";
    const EXPECTED: &str = "sasl.oauthbearer.expected.issuer=https://idp\nsasl.oauthbearer.expected.audience=kafka,b\n";

    fn read(text: &str) -> Result<(OauthConfig, Vec<String>), Vec<String>> {
        match BrokerConfig::from_settings(&parse_properties("f", &format!("{LISTENER}{text}")).unwrap()) {
            Ok((config, notices)) => {
                let oauth = config.sasl(0).unwrap().oauth.clone().unwrap();
                Ok((oauth, notices.iter().map(ToString::to_string).collect()))
            }
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn kafkas_settings_say_which_tokens_count() {
        let module = "listener.name.external.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
                      OAuthBearerLoginModule required ssl.truststore.location=\"/ca.pem\" ssl.truststore.password=\"Secret\";\n";
        let own = "listener.name.external.oauthbearer.sasl.oauthbearer.clock.skew.seconds=5\n\
                   sasl.oauthbearer.sub.claim.name=client_id\n";
        let (oauth, notices) = read(&format!("{SOURCE}{EXPECTED}{module}{own}")).unwrap();
        assert_eq!(notices, [""; 0]);
        let expected = TokenRules {
            issuer: Some("https://idp".to_owned()),
            audience: Some(vec!["kafka".to_owned(), "b".to_owned()]),
            clock_skew_seconds: 5,
            name_claim: "client_id".to_owned(),
            scope_claim: "scope".to_owned(),
        };
        assert_eq!(oauth.rules, expected);
        let keys = oauth.keys.unwrap();
        assert_eq!((keys.location.to_string().as_str(), keys.refresh_ms), ("https://idp/keys", 3_600_000));
        assert!(!format!("{keys:?}").contains("Secret"));

        let any = "sasl.oauthbearer.allow.unverified.issuer=true\nsasl.oauthbearer.allow.unverified.audience=true";
        let (oauth, _) = read(&format!("{SOURCE}{any}")).unwrap();
        assert_eq!((oauth.rules.issuer, oauth.rules.audience), (None, None));
        let (oauth, notices) = read("corelane.oauthbearer.unsigned.tokens=true").unwrap();
        assert!(oauth.keys.is_none() && notices[0].contains("everybody can be anybody"), "{notices:?}");
    }

    #[test]
    fn a_start_is_refused_that_would_let_anybody_in() {
        for (text, expected) in [
            (EXPECTED.to_owned(), "nothing says by which keys its tokens are signed"),
            (format!("{SOURCE}sasl.oauthbearer.expected.audience=a"), "add a line sasl.oauthbearer.expected.issuer="),
            (format!("{SOURCE}sasl.oauthbearer.expected.issuer=a"), "add a line sasl.oauthbearer.expected.audience="),
            (
                format!("{EXPECTED}sasl.oauthbearer.jwks.endpoint.url=https://idp/keys"),
                "add a line corelane.oauthbearer.allowed.urls=https://idp/keys",
            ),
            (
                format!(
                    "{EXPECTED}sasl.oauthbearer.jwks.endpoint.url=ftp://a\ncorelane.oauthbearer.allowed.urls=ftp://a"
                ),
                "it must begin with file:, http: or https:",
            ),
            (format!("{SOURCE}{EXPECTED}corelane.oauthbearer.unsigned.tokens=true"), "remove one of them"),
            (format!("{SOURCE}{EXPECTED}sasl.server.callback.handler.class=my.Own"), "a Java class of your own"),
            (format!("{SOURCE}{EXPECTED}sasl.oauthbearer.jwt.validator.class=my.Own"), "a Java class of your own"),
        ] {
            let errors = read(&text).unwrap_err();
            let [error] = &errors[..] else { panic!("{text}: {errors:?}") };
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
