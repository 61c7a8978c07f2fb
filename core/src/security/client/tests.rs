//! The client's side of a login against the broker's.

use std::num::NonZeroU32;

use super::*;
use crate::security::Principal;
use crate::security::kerberos::Signing;
use crate::security::sasl::scram::{salt_password, salt_text};
use crate::security::sasl::{self, Mechanism, PlainUsers, ScramCredential, Step, Users};

const NAME: &str = "a=b,c";
const PASSWORD: &str = "s\u{e9}cret, \"2\"";

struct Known {
    plain: PlainUsers,
    /// The password from which the broker's credential is derived.
    password: &'static str,
}

impl Users for Known {
    fn plain(&self) -> &PlainUsers {
        &self.plain
    }

    fn scram(&self, name: &str, hash: Hash) -> Option<ScramCredential> {
        let salt = salt_text(7);
        let salted = salt_password(hash, self.password, &salt, NonZeroU32::new(4_096).unwrap());
        (name == NAME).then(|| ScramCredential::from_salted_password(hash, &salted, salt, 4_096))
    }

    fn secret(&self) -> &[u8] {
        b"secret"
    }
}

fn credentials(mechanism: &str, password: &str) -> Arc<Credentials> {
    let module = if mechanism == PLAIN { PLAIN_MODULE } else { SCRAM_MODULE };
    let password = password.replace('"', "\\\"");
    let text = format!("{module} required username=\"{NAME}\" password=\"{password}\";");
    Arc::new(Credentials::read(mechanism, "sasl.jaas.config", &text, None).unwrap())
}

/// Runs a login until it succeeds or fails. `change` may tamper with the broker's messages.
fn log_in(
    mechanism: Mechanism,
    password: &str,
    known: &'static str,
    change: impl Fn(Bytes) -> Bytes,
) -> Result<(Principal, Option<u64>), ClientLoginError> {
    let plain = PlainUsers::from_options([(format!("user_{NAME}"), known.to_owned())].into());
    let users = Known { plain, password: known };
    let mut login = Login::new(credentials(mechanism.name(), password), 1);
    assert_eq!(&*login.handshake().mechanism, mechanism.name());
    let LoginStep::Next(mut request) = login.begin(&SaslHandshakeResponse::default())? else { panic!("no request") };
    let mut broker = sasl::Exchange::new(mechanism, 2);
    loop {
        let (token, done) = match broker.step(&request.auth_bytes, &users) {
            Ok(Step::Continue(token)) => (token, None),
            Ok(Step::Done(principal, token, _)) => (token, Some(principal)),
            Err(error) => {
                let answer = SaslAuthenticateResponse {
                    error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
                    error_message: Some(error.client_message.into()),
                    ..Default::default()
                };
                return Err(login.step(answer).err().expect("the broker has refused"));
            }
        };
        let session_lifetime_ms = if done.is_some() { 10_000 } else { 0 };
        let answer = SaslAuthenticateResponse { auth_bytes: change(token), session_lifetime_ms, ..Default::default() };
        match (login.step(answer)?, done) {
            (LoginStep::Next(next), None) => request = next,
            (LoginStep::Done(renewal_ms), Some(principal)) => return Ok((principal, renewal_ms)),
            _ => panic!("only one side has ended"),
        }
    }
}

#[test]
fn both_sides_agree_who_logs_in() {
    for mechanism in [Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Scram(Hash::Sha512)] {
        let agreed = log_in(mechanism, PASSWORD, PASSWORD, |token| token);
        assert_eq!(agreed, Ok((Principal::user(NAME.into()), Some(8_500))), "{mechanism:?}");
        let refused = log_in(mechanism, "other", PASSWORD, |token| token).unwrap_err().to_string();
        assert!(refused.contains("correct the name or the password in sasl.jaas.config"), "{refused}");
        assert!(!refused.contains("other"), "{refused}");
    }
}

#[test]
fn a_broker_that_does_not_know_the_password_is_no_broker() {
    let scram = Mechanism::Scram(Hash::Sha256);
    let falsify = |from: &'static str, to: &'static str| {
        let changed = move |token: Bytes| std::str::from_utf8(&token).unwrap().replace(from, to).into();
        log_in(scram, PASSWORD, PASSWORD, changed).unwrap_err().to_string()
    };
    assert!(falsify("v=", "v=AAAA").contains("does not know this user's password"));
    assert!(falsify("r=0", "r=1").contains("another way than by SCRAM"));
    assert!(falsify("i=4096", "i=1").contains("hashed 1 times"));
    assert!(falsify("i=4096", "i=2000000000").contains("hashed 2000000000 times"));
}

#[test]
fn a_broker_without_the_key_of_its_service_is_no_broker() {
    let is_done = |answers: [&'static [u8]; 3]| {
        let mut login = Login::new(Arc::new(Credentials::Kerberos(Arc::new(Initiator::of_ticket_cache(None)))), 1);
        assert!(matches!(login.begin(&SaslHandshakeResponse::default()), Ok(LoginStep::GetTicket(_))));
        let mut step = login.present(Ticket { token: Bytes::new(), context: Box::new(Signing) });
        for answer in answers {
            assert!(matches!(step, LoginStep::Next(_)));
            step = login.step(SaslAuthenticateResponse { auth_bytes: answer.into(), ..Default::default() })?;
        }
        Ok::<_, ClientLoginError>(matches!(step, LoginStep::Done(None)))
    };
    assert_eq!(is_done([b"signed", b"signed\x07\x01\0\0", b""]), Ok(true));
    assert!(is_done([b"", b"signed\x01\0\0\0", b""]).is_err());
    assert!(is_done([b"signed", b"\x01\0\0\0", b""]).is_err());
    assert!(is_done([b"signed", b"signed\x04\0\0\0", b""]).is_err());
}

#[test]
fn a_listener_without_the_mechanism_is_told_from_one_without_logins() {
    let mut login = Login::new(credentials(PLAIN, PASSWORD), 1);
    let mut error = |error_code| {
        let answer = SaslHandshakeResponse { error_code, mechanisms: vec!["GSSAPI".into()] };
        login.begin(&answer).err().unwrap().to_string()
    };
    assert!(error(ErrorCode::UNSUPPORTED_SASL_MECHANISM).contains("no authentication by PLAIN, only by GSSAPI"));
    assert!(error(ErrorCode::ILLEGAL_SASL_STATE).contains("it has no SASL authentication"));
}

#[test]
fn lines_that_say_too_little_are_refused_without_a_word_of_them() {
    for (mechanism, text, expected) in [
        ("OAUTHBEARER", "x", "by OAUTHBEARER, only by PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, GSSAPI"),
        ("PLAIN", "a.Module required username=\"Secret\" password=\"Secret\";", "a.Module cannot run here"),
        (
            "PLAIN",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"Secret\";",
            "add username=",
        ),
        (
            "SCRAM-SHA-256",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"Secret\";",
            "add password=",
        ),
        ("PLAIN", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"Secret\"", "semicolon"),
    ] {
        let error = Credentials::read(mechanism, "s", text, None).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("Secret"), "{error}");
    }
    assert_eq!(format!("{:?}", credentials(PLAIN, PASSWORD)), "a=b,c by PLAIN");
}

#[test]
fn no_two_nonces_are_equal() {
    let mut nonces = Nonces::new(5);
    let (first, second) = (nonces.draw(), nonces.draw());
    assert!(first != second && Nonces::new(6).draw() != first);
}
