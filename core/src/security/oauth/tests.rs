//! Tests with a provider that signs with a P-256 key, and with forged tokens.

use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::json;

use super::*;

const NOW: i64 = 1_800_000_000;

struct Provider {
    pair: EcdsaKeyPair,
    keys: KeySet,
    point: Vec<u8>,
}

impl Provider {
    fn new(id: &str) -> Self {
        let random = SystemRandom::new();
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &random).unwrap();
        let point = pair.public_key().as_ref().to_vec();
        let (x, y) = (BASE64.encode(&point[1..33]), BASE64.encode(&point[33..]));
        let further = [json!({"kty": "oct", "k": "AA", "kid": "secret"}), json!({"kty": "RSA", "use": "enc"})];
        let key = json!({"kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": id, "use": "sig", "alg": "ES256"});
        let keys = json!({"keys": [further[0], key, further[1]]});
        Self { pair, keys: KeySet::parse(keys.to_string().as_bytes()).unwrap(), point }
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let message = message(header, claims);
        let signature = self.pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }
}

fn message(header: &Value, claims: &Value) -> String {
    format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()))
}

fn rules() -> TokenRules {
    TokenRules {
        issuer: Some("https://idp".to_owned()),
        audience: Some(vec!["kafka".to_owned(), "other".to_owned()]),
        clock_skew_seconds: 30,
        name_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
    }
}

/// Good claims with some changed; null takes one away.
fn claims(changes: &Value) -> Value {
    let mut claims =
        json!({"sub": " alice ", "iss": "https://idp", "aud": ["x", "kafka"], "iat": NOW - 10, "exp": NOW + 60});
    for (name, value) in changes.as_object().unwrap() {
        claims[name.as_str()] = value.clone();
    }
    claims
}

fn now() -> Timestamp {
    Timestamp(NOW * 1_000 + 999)
}

#[test]
fn claims_decide_as_in_kafka() {
    let provider = Provider::new("k");
    let header = json!({"alg": "ES256", "kid": "k"});
    let check = |changes: &Value| rules().check(&provider.sign(&header, &claims(changes)), Some(&provider.keys), now());
    let good = Bearer { name: "alice".into(), expires_at: Timestamp((NOW + 60) * 1_000) };
    assert_eq!(check(&json!({})), Ok(good));
    for changes in [
        json!({"exp": NOW - 29, "iat": NOW - 60}),
        json!({"exp": NOW as f64 + 0.5}),
        json!({"nbf": NOW + 30}),
        json!({"iat": NOW + 86_400, "exp": NOW + 90_000}),
        json!({"aud": "kafka"}),
        json!({"scope": "a a"}),
        json!({"scope": 7}),
        json!({"scope": {"a": 1}}),
        json!({"scope": ["a", "b"]}),
    ] {
        assert!(check(&changes).is_ok(), "{changes}");
    }
    for (changes, expected) in [
        (json!({"exp": null}), "no exp"),
        (json!({"iat": null}), "no iat"),
        (json!({"exp": NOW - 30}), "expired"),
        (json!({"exp": i64::MAX}), "not a number of seconds"),
        (json!({"exp": "1"}), "not a number of seconds"),
        (json!({"iat": NOW + 61}), "ends before it begins"),
        (json!({"nbf": NOW + 31}), "does not count yet"),
        (json!({"iss": "https://idp/"}), "issuer"),
        (json!({"iss": null}), "issuer"),
        (json!({"aud": null}), "another audience"),
        (json!({"aud": ["Kafka"]}), "another audience"),
        (json!({"aud": 7}), "aud claim"),
        (json!({"sub": null}), "does not name"),
        (json!({"sub": "  "}), "does not name"),
        (json!({"sub": 7}), "does not name"),
        (json!({"scope": ["a", " a"]}), "scope"),
        (json!({"scope": [7]}), "scope"),
    ] {
        let Err(TokenError::Invalid(reason)) = check(&changes) else { panic!("{changes}") };
        assert!(reason.contains(expected), "{changes}: {reason}");
    }
}

#[test]
fn forged_tokens_are_refused() {
    let (provider, stranger) = (Provider::new("k"), Provider::new("k"));
    let (header, good) = (json!({"alg": "ES256", "kid": "k"}), claims(&json!({})));
    let check = |token: &str| rules().check(token, Some(&provider.keys), now());
    let signed = provider.sign(&header, &good);
    assert!(check(&signed).is_ok());
    assert!(check(&provider.sign(&json!({"alg": "ES256"}), &good)).is_ok(), "any key may fit without a name");

    let none = message(&json!({"alg": "none"}), &good) + ".";
    let by_public_key = message(&json!({"alg": "HS256", "kid": "k"}), &good);
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &provider.point), by_public_key.as_bytes());
    let by_public_key = format!("{by_public_key}.{}", BASE64.encode(signature));
    let (start, signature) = signed.rsplit_once('.').unwrap();
    let other_claims = message(&header, &claims(&json!({"sub": "admin"}))) + "." + signature;
    for (token, expected) in [
        (none.as_str(), "algorithm"),
        (&by_public_key, "algorithm"),
        (&stranger.sign(&header, &good), "signature"),
        (&stranger.sign(&json!({"alg": "ES256"}), &good), "signature"),
        (&provider.sign(&json!({"alg": "ES384", "kid": "k"}), &good), "signature"),
        (&provider.sign(&json!({"alg": "RS256", "kid": "k"}), &good), "signature"),
        (&provider.sign(&json!({"alg": "ES256", "kid": "k", "crit": ["exp"]}), &good), "does not know"),
        (&other_claims, "signature"),
        (&format!("{start}."), "signature"),
        (start, "three parts"),
        ("", "three parts"),
        ("a.b.c.d", "three parts"),
        ("!.b.c", "base64url"),
        ("MQ.MQ.", "JSON object"),
    ] {
        let Err(TokenError::Invalid(reason)) = check(token) else { panic!("{token}") };
        assert!(reason.contains(expected), "{token}: {reason}");
    }
    let unknown = stranger.sign(&json!({"alg": "ES256", "kid": "new"}), &good);
    assert_eq!(check(&unknown), Err(TokenError::UnknownKey));

    // Only where nobody checks signatures.
    assert!(rules().check(&none, None, now()).is_ok());
    assert!(rules().check(&signed, None, now()).is_err());
}

#[test]
fn a_document_without_a_usable_key_is_refused() {
    for (document, expected) in [
        ("", "not JSON"),
        ("[]", "no list `keys`"),
        (r#"{"keys": []}"#, "no key that signs"),
        (
            r#"{"keys": [{"kty": "RSA", "n": "", "e": "AQAB"}, {"kty": "EC", "crv": "P-256", "x": "AA", "y": "AA"}]}"#,
            "no key",
        ),
    ] {
        let error = KeySet::parse(document.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{document}: {error}");
    }
}
