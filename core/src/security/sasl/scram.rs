//! SCRAM: the client proves that it knows the password, and the broker that it has the user's credential (RFC 5802).
//!
//! | message | grammar |
//! | --- | --- |
//! | client first | `n,[a=NAME],[m=…,]n=NAME,r=NONCE{,x=…}` |
//! | server first | `r=NONCE and ours,s=SALT,i=ITERATIONS` |
//! | client final | `c=HEADER,r=BOTH NONCES{,x=…},p=PROOF` |
//! | server final | `v=SIGNATURE` |
//!
//! Both sides sign the first three messages as they were sent. A login by an unknown user proceeds normally and fails
//! at the proof, so the error does not reveal which users exist. The server's first message can: an unknown user gets a
//! salt of 24 characters and the minimum of iterations, while Java's tools nearly always draw 25 or 26 characters.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use ring::{digest, hmac, pbkdf2};

use super::{LoginError, Mechanism, Step, Users, are_equal};
use crate::base::Timestamp;
use crate::security::Principal;

/// The iteration counts that a credential may have, as in Kafka. An unknown user gets the minimum.
pub const ITERATIONS: std::ops::RangeInclusive<i32> = 4_096..=16_384;

/// The hash function of a mechanism. Each user can have a credential for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Hash {
    /// All, in the order of Kafka's numbers.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name of its mechanism.
    #[must_use]
    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Kafka's number of its mechanism.
    #[must_use]
    pub const fn number(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The hash function of a mechanism with this number.
    #[must_use]
    pub fn from_number(number: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.number() == number)
    }

    pub(in crate::security) fn digest(self, data: &[u8]) -> Bytes {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        Bytes::copy_from_slice(digest::digest(algorithm, data).as_ref())
    }

    pub(in crate::security) fn sign(self, key: &[u8], data: &[u8]) -> Bytes {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        Bytes::copy_from_slice(hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref())
    }
}

/// The stored form of a password. It does not reveal the password, and is not enough to log in.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Any bytes, drawn for this credential.
    pub salt: Bytes,
    /// Hash of the client's key.
    pub stored_key: Bytes,
    /// The broker's key.
    pub server_key: Bytes,
    /// How often the password was hashed.
    pub iterations: i32,
}

/// Its keys are not shown.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl ScramCredential {
    /// The credential of a password that was salted and hashed already.
    #[must_use]
    pub fn from_salted_password(hash: Hash, salted_password: &[u8], salt: Bytes, iterations: i32) -> Self {
        let stored_key = hash.digest(&hash.sign(salted_password, b"Client Key"));
        Self { salt, stored_key, server_key: hash.sign(salted_password, b"Server Key"), iterations }
    }
}

/// Salts and hashes a password, which takes milliseconds.
#[must_use]
pub fn salt_password(hash: Hash, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
    let (algorithm, len) = match hash {
        Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
        Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
    };
    let mut salted = vec![0; len];
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// A salt like those that Kafka's tools draw: digits and small letters.
#[must_use]
pub fn salt_text(mut random: u128) -> Bytes {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    let mut digit = || {
        let digit = DIGITS[(random % 36) as usize];
        random /= 36;
        digit
    };
    (0..24).map(|_| digit()).collect()
}

/// A salt derived from the name. An unknown user needs one that is as stable as a real user's, and tokens have no
/// stored salt.
#[must_use]
pub fn hidden_salt(hash: Hash, name: &str, secret: &[u8]) -> Bytes {
    let bits = hash.sign(secret, name.as_bytes());
    salt_text(bits.iter().take(16).fold(0, |bits, byte| bits << 8 | u128::from(*byte)))
}

/// A login by SCRAM.
pub struct Exchange {
    hash: Hash,
    /// Our part of the nonce.
    nonce: String,
    begun: Option<Box<Begun>>,
}

/// The state after the first two messages.
struct Begun {
    principal: Principal,
    /// When the delegation token expires, if the client uses one.
    ends_at: Option<Timestamp>,
    credential: Option<ScramCredential>,
    /// The GS2 header, which the client must repeat in its final message.
    header: String,
    client_nonce: String,
    /// The first two messages, as they are signed.
    signed: String,
}

impl Exchange {
    /// Waits for the client's first message.
    pub(super) fn new(hash: Hash, nonce: u128) -> Self {
        Self { hash, nonce: format!("{nonce:032x}"), begun: None }
    }

    pub(super) fn token_id(&self, message: &[u8]) -> Option<(String, Hash)> {
        self.as_first(message).filter(|first| first.is_token).map(|first| (first.name, self.hash))
    }

    pub(super) fn claimed_name(&self, message: &[u8]) -> Option<String> {
        self.as_first(message).map(|first| first.name)
    }

    fn as_first<'a>(&self, message: &'a [u8]) -> Option<ClientFirst<'a>> {
        ClientFirst::parse(std::str::from_utf8(message).ok().filter(|_| self.begun.is_none())?).ok()
    }

    pub(super) fn step(&mut self, message: &[u8], users: &dyn Users) -> Result<Step, LoginError> {
        let text = std::str::from_utf8(message).map_err(|_| self.failure("a message is not UTF-8"))?;
        match self.begun.take() {
            None => self.begin(text, users),
            Some(begun) => self.end(text, *begun),
        }
    }

    fn failure(&self, reason: &'static str) -> LoginError {
        let mechanism = Mechanism::Scram(self.hash).name();
        let client_message =
            "Authentication failed during authentication due to invalid credentials with SASL mechanism";
        LoginError { client_message: format!("{client_message} {mechanism}"), reason }
    }

    fn begin(&mut self, text: &str, users: &dyn Users) -> Result<Step, LoginError> {
        let first = ClientFirst::parse(text).map_err(|reason| self.failure(reason))?;
        if first.authorization_id.is_some_and(|id| id != first.name) {
            return Err(self.failure("the client asks to act as another user"));
        }
        let token = users.token().filter(|_| first.is_token);
        let credential = match token {
            Some(token) => Some(token.credential.clone()),
            None if first.is_token => None,
            None => users.scram(&first.name, self.hash),
        };
        let (salt, iterations) = match &credential {
            Some(credential) => (credential.salt.clone(), credential.iterations),
            None => (hidden_salt(self.hash, &first.name, users.secret()), *ITERATIONS.start()),
        };
        let answer = format!("r={}{},s={},i={iterations}", first.nonce, self.nonce, BASE64.encode(salt));
        self.begun = Some(Box::new(Begun {
            principal: match token {
                Some(token) => Principal { name: token.owner.clone(), is_by_token: true },
                None => Principal::user(first.name.into()),
            },
            ends_at: token.map(|token| token.expires_at),
            credential,
            header: first.header.to_owned(),
            client_nonce: first.nonce.to_owned(),
            signed: format!("{},{answer}", first.bare),
        }));
        Ok(Step::Continue(answer.into()))
    }

    fn end(&self, text: &str, begun: Begun) -> Result<Step, LoginError> {
        let malformed = || self.failure("the final message is malformed");
        let (unsigned, proof) = text.rsplit_once(",p=").ok_or_else(malformed)?;
        let proof = BASE64.decode(proof).map_err(|_| malformed())?;
        let mut fields = unsigned.split(',');
        let header = fields.next().and_then(|field| field.strip_prefix("c=")).ok_or_else(malformed)?;
        let nonce = fields.next().and_then(|field| field.strip_prefix("r=")).ok_or_else(malformed)?;
        if header != BASE64.encode(&begun.header) {
            return Err(self.failure("the client repeats another header than it has sent"));
        }
        // librdkafka sends its own part twice before 2.6.1.
        let both = format!("{}{}", begun.client_nonce, self.nonce);
        if nonce != both && nonce.strip_prefix(&begun.client_nonce) != Some(both.as_str()) {
            return Err(self.failure("the nonce is not ours"));
        }
        let signed = format!("{},{unsigned}", begun.signed);
        let Some(credential) = begun.credential else {
            return Err(self.failure("there is no such user with this mechanism"));
        };
        let signature = self.hash.sign(&credential.stored_key, signed.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        if proof.len() != signature.len() || !are_equal(&self.hash.digest(&client_key), &credential.stored_key) {
            return Err(self.failure("the password is wrong"));
        }
        let signature = self.hash.sign(&credential.server_key, signed.as_bytes());
        Ok(Step::Done(begun.principal, format!("v={}", BASE64.encode(signature)).into(), begun.ends_at))
    }
}

/// The client's first message.
struct ClientFirst<'a> {
    /// The GS2 header, which precedes the signed part.
    header: &'a str,
    /// The part that is signed.
    bare: &'a str,
    authorization_id: Option<String>,
    name: String,
    nonce: &'a str,
    /// The name is the id of a delegation token.
    is_token: bool,
}

impl<'a> ClientFirst<'a> {
    fn parse(text: &'a str) -> Result<Self, &'static str> {
        const MALFORMED: &str = "the first message is malformed";
        let rest = text.strip_prefix("n,").ok_or("channel binding is not supported")?;
        let (authorization_id, bare) = rest.split_once(',').ok_or(MALFORMED)?;
        let authorization_id = match authorization_id {
            "" => None,
            id => Some(id.strip_prefix("a=").and_then(unescape).ok_or(MALFORMED)?),
        };
        let mut fields = bare.split(',').peekable();
        // Reserved for extensions of the future.
        fields.next_if(|field| field.starts_with("m="));
        let name = fields.next().and_then(|field| field.strip_prefix("n=")).and_then(unescape);
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let nonce = nonce.filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic()));
        let is_extension = |field: &str| {
            field
                .split_once('=')
                .is_some_and(|(key, _)| !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphabetic()))
        };
        let is_token = fields.clone().any(|field| {
            let (key, value) = field.split_once('=').unwrap_or_default();
            key == "tokenauth" && value.eq_ignore_ascii_case("true")
        });
        let (Some(name), Some(nonce), true) = (name, nonce, fields.all(is_extension)) else { return Err(MALFORMED) };
        let header = &text[..text.len() - bare.len()];
        Ok(Self { header, bare, authorization_id, name, nonce, is_token })
    }
}

/// A name in which `=2C` stands for a comma and `=3D` for an equals sign.
pub(super) fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            _ => return None,
        };
        name.push(sign);
        name.push_str(rest);
    }
    (!name.is_empty()).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sasl::PlainUsers;

    struct OneUser(&'static str, ScramCredential, PlainUsers);

    impl Users for OneUser {
        fn plain(&self) -> &PlainUsers {
            &self.2
        }

        fn scram(&self, name: &str, _: Hash) -> Option<ScramCredential> {
            (name == self.0).then(|| self.1.clone())
        }

        fn secret(&self) -> &[u8] {
            b"secret"
        }
    }

    fn users(hash: Hash, name: &'static str, password: &str, salt: &'static [u8]) -> OneUser {
        let salted = salt_password(hash, password, salt, NonZeroU32::new(4_096).unwrap());
        let credential = ScramCredential::from_salted_password(hash, &salted, Bytes::from_static(salt), 4_096);
        OneUser(name, credential, PlainUsers::default())
    }

    /// A client that follows the RFC literally.
    struct Client<'a> {
        hash: Hash,
        first: &'a str,
        password: &'a str,
    }

    impl Client<'_> {
        fn log_in(&self, users: &OneUser, mend: impl Fn(&str) -> String) -> Result<(Principal, Bytes), LoginError> {
            let mut exchange = Exchange::new(self.hash, 7);
            let Step::Continue(answer) = exchange.step(self.first.as_bytes(), users)? else { panic!("too early") };
            let answer = std::str::from_utf8(&answer).unwrap();
            let fields: Vec<&str> = answer.split(',').collect();
            let [nonce, salt, iterations] = fields[..] else { panic!("{answer}") };
            let salt = BASE64.decode(&salt[2..]).unwrap();
            let salted = salt_password(self.hash, self.password, &salt, iterations[2..].parse().unwrap());
            let unsigned = mend(&format!("c=biws,{nonce}"));
            let signed = format!("{},{answer},{unsigned}", &self.first[3..]);
            let client_key = self.hash.sign(&salted, b"Client Key");
            let signature = self.hash.sign(&self.hash.digest(&client_key), signed.as_bytes());
            let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
            let last = format!("{unsigned},p={}", BASE64.encode(proof));
            match exchange.step(last.as_bytes(), users)? {
                Step::Done(principal, answer, _) => {
                    let expected = self.hash.sign(&self.hash.sign(&salted, b"Server Key"), signed.as_bytes());
                    assert_eq!(answer, format!("v={}", BASE64.encode(expected)));
                    Ok((principal, answer))
                }
                Step::Continue(_) => panic!("it should be over"),
            }
        }
    }

    #[test]
    fn the_example_of_rfc_7677_is_accepted() {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap().leak();
        let users = users(Hash::Sha256, "user", "pencil", salt);
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0".to_owned();
        let mut exchange = Exchange { hash: Hash::Sha256, nonce, begun: None };
        let first = exchange.step(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO", &users).unwrap();
        let expected = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        assert_eq!(first, Step::Continue(Bytes::from_static(expected)));
        let last = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let expected = Bytes::from_static(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(
            exchange.step(last.as_bytes(), &users),
            Ok(Step::Done(Principal::user("user".into()), expected, None))
        );
    }

    #[test]
    fn the_right_password_gets_in_and_a_wrong_one_does_not() {
        for hash in Hash::ALL {
            let users = users(hash, "a,b=c", "p\u{e4}ss", b"any \xff bytes");
            let client = |first, password| Client { hash, first, password };
            let same = str::to_owned;
            let (principal, _) = client("n,,n=a=2Cb=3Dc,r=abc", "p\u{e4}ss").log_in(&users, same).unwrap();
            assert_eq!(&*principal.name, "a,b=c");
            let with_extension = client("n,,n=a=2Cb=3Dc,r=abc,tokenauth=false", "p\u{e4}ss");
            assert!(with_extension.log_in(&users, same).is_ok());
            let wrong = client("n,,n=a=2Cb=3Dc,r=abc", "pass").log_in(&users, same).unwrap_err();
            let unknown = client("n,,n=bob,r=abc", "p\u{e4}ss").log_in(&users, same).unwrap_err();
            assert_eq!(wrong.client_message, unknown.client_message, "nobody learns who exists");
            let expected =
                "Authentication failed during authentication due to invalid credentials with SASL mechanism ";
            assert_eq!(wrong.client_message, format!("{expected}{}", hash.mechanism()));
        }
    }

    #[test]
    fn the_nonce_must_be_whole_but_old_librdkafka_may_send_its_own_part_twice() {
        let users = users(Hash::Sha256, "a", "x", b"salt");
        let client = Client { hash: Hash::Sha256, first: "n,,n=a,r=abc", password: "x" };
        assert!(client.log_in(&users, |last| last.replace("r=abc", "r=abcabc")).is_ok());
        for (from, to) in
            [("r=abc", "r="), ("r=abc", "r=abd"), ("r=abc", "r=abcabcabc"), ("07", "08"), ("biws", "eSws")]
        {
            let error = client.log_in(&users, |last| last.replace(from, to)).unwrap_err();
            assert!(error.reason.contains("nonce") || error.reason.contains("header"), "{from} {to}: {error}");
        }
        let truncated = client.log_in(&users, |last| last.trim_end_matches('7').to_owned()).unwrap_err();
        assert_eq!(truncated.reason, "the nonce is not ours");
    }

    #[test]
    fn an_unknown_user_has_a_salt_that_stays() {
        let users = users(Hash::Sha256, "a", "x", b"salt");
        let salt = |name: &str| {
            let first = format!("n,,n={name},r=abc");
            let Ok(Step::Continue(answer)) = Exchange::new(Hash::Sha256, 7).step(first.as_bytes(), &users) else {
                panic!("{name}")
            };
            String::from_utf8(answer.to_vec()).unwrap()
        };
        assert_eq!(salt("bob"), salt("bob"));
        assert_ne!(salt("bob"), salt("eve"));
        assert!(salt("bob").ends_with(",i=4096"));
    }

    #[test]
    fn malformed_messages_fail() {
        let users = users(Hash::Sha256, "a", "x", b"salt");
        for first in [
            "",
            "n",
            "n,",
            "n,,",
            "n,,n=a",
            "n,,n=a,r=",
            "y,,n=a,r=b",
            "p=tls-unique,,n=a,r=b",
            "n,,n=,r=b",
            "n,,n=a=2,r=b",
            "n,b=c,n=a,r=b",
            "n,a=other,n=a,r=b",
            "n,,n=a,r=b c",
            "n,,n=a,r=b,x",
            "n,,r=b,n=a",
            "n,,n=a,r=b,=",
        ] {
            assert!(Exchange::new(Hash::Sha256, 7).step(first.as_bytes(), &users).is_err(), "{first}");
        }
        for last in ["", "c=biws", "p=", ",p=", "c=biws,p=AA==", "c=biws,r=b,p=!", "r=b,c=biws,p=AA=="] {
            let mut exchange = Exchange::new(Hash::Sha256, 7);
            assert!(exchange.step(b"n,a=a,m=x,n=a,r=b", &users).is_ok());
            assert!(exchange.step(last.as_bytes(), &users).is_err(), "{last}");
        }
    }
}
