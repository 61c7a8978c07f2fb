//! A user of SCRAM as an argument of `format`: `SCRAM-SHA-256=[name=alice,password=secret]`.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;

use super::scram::{ITERATIONS, salt_password, salt_text};
use super::{Hash, ScramCredential};

/// A SCRAM user that is created at format time.
#[derive(Clone, PartialEq, Eq)]
pub struct NewUser {
    pub name: String,
    /// The mechanism that the credential is for.
    pub hash: Hash,
    pub credential: ScramCredential,
}

/// Why the argument is invalid. The text never contains the password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NewUserError {
    #[error("it must have the form SCRAM-SHA-256=[name=alice,password=secret]")]
    Malformed,
    #[error("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512")]
    UnknownMechanism,
    #[error("a field has no `=`; values cannot have commas")]
    MalformedField,
    #[error("fields are name, password, salt, saltedpassword and iterations")]
    UnknownField,
    #[error("{0} is given twice")]
    DuplicateField(String),
    #[error("a name is missing")]
    MissingName,
    #[error("{0} is not base64")]
    NotBase64(&'static str),
    #[error("iterations must be from {} to {}", ITERATIONS.start(), ITERATIONS.end())]
    Iterations,
    #[error("saltedpassword needs the salt that it was made with")]
    MissingSalt,
    #[error("give either password or saltedpassword")]
    NeedsOnePassword,
}

impl fmt::Debug for NewUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.name, self.hash.mechanism())
    }
}

impl NewUser {
    /// A user with Kafka's default iterations. `random` is for the salt.
    #[must_use]
    pub fn with_password(hash: Hash, name: &str, password: &str, random: u128) -> Self {
        let (salt, iterations) = (salt_text(random), *ITERATIONS.start());
        let times = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        let salted = salt_password(hash, password, &salt, times);
        let credential = ScramCredential::from_salted_password(hash, &salted, salt, iterations);
        Self { name: name.to_owned(), hash, credential }
    }

    /// Reads the argument. `random` is for a salt, if it names none. It takes milliseconds.
    ///
    /// # Errors
    /// The argument is malformed, or a field is missing or invalid.
    pub fn parse(text: &str, random: u128) -> Result<Self, NewUserError> {
        let (mechanism, fields) = text.trim().split_once('=').ok_or(NewUserError::Malformed)?;
        let hash = Hash::ALL.into_iter().find(|hash| hash.mechanism() == mechanism.trim());
        let hash = hash.ok_or(NewUserError::UnknownMechanism)?;
        let fields = fields.trim().strip_prefix('[').and_then(|fields| fields.strip_suffix(']'));
        let fields = fields.ok_or(NewUserError::Malformed)?;

        let [mut name, mut password, mut salted_password, mut salt, mut iterations] = [const { None }; 5];
        for field in fields.split(',') {
            let (key, value) = field.split_once('=').ok_or(NewUserError::MalformedField)?;
            let slot = match key.trim() {
                "name" => &mut name,
                "password" => &mut password,
                "saltedpassword" => &mut salted_password,
                "salt" => &mut salt,
                "iterations" => &mut iterations,
                _ => return Err(NewUserError::UnknownField),
            };
            let unquoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            if slot.replace(unquoted.unwrap_or(value)).is_some() {
                return Err(NewUserError::DuplicateField(key.trim().to_owned()));
            }
        }

        let name = name.filter(|name| !name.is_empty()).ok_or(NewUserError::MissingName)?.to_owned();
        let base64 = |field, text: &str| BASE64.decode(text).map_err(|_| NewUserError::NotBase64(field));
        let is_random = salt.is_none();
        let salt = salt.map_or_else(|| Ok(salt_text(random)), |salt| base64("salt", salt).map(Bytes::from))?;
        let iterations = iterations.map_or(Ok(*ITERATIONS.start()), str::parse::<i32>);
        let iterations = iterations.ok().filter(|n| ITERATIONS.contains(n)).ok_or(NewUserError::Iterations)?;
        let salted = match (password, salted_password) {
            (Some(password), None) if !password.is_empty() => {
                let times = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
                salt_password(hash, password, &salt, times)
            }
            (None, Some(_)) if is_random => return Err(NewUserError::MissingSalt),
            (None, Some(salted)) => base64("saltedpassword", salted)?,
            _ => return Err(NewUserError::NeedsOnePassword),
        };
        let credential = ScramCredential::from_salted_password(hash, &salted, salt, iterations);
        Ok(Self { name, hash, credential })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_be_given_as_it_is_or_salted() {
        let parse = |text: &str| NewUser::parse(text, 5).unwrap();
        let user = parse("SCRAM-SHA-256=[name=alice,password=\"a=b\",iterations=8192]");
        assert_eq!((user.name.as_str(), user.hash, user.credential.iterations), ("alice", Hash::Sha256, 8_192));
        let salt = BASE64.encode(&user.credential.salt);
        let salted = salt_password(Hash::Sha256, "a=b", &user.credential.salt, NonZeroU32::new(8_192).unwrap());
        let salted = BASE64.encode(salted);
        let same = format!("SCRAM-SHA-256=[name=alice,salt={salt},saltedpassword={salted},iterations=8192]");
        assert!(parse(&same) == user);
        assert_eq!(parse("SCRAM-SHA-512=[name=\"a b\",password=x]").credential.stored_key.len(), 64);
    }

    #[test]
    fn what_is_wrong_is_said_without_the_password() {
        for (text, expected) in [
            ("alice", "must have the form"),
            ("SCRAM-SHA-256=name=a,password=Secret", "must have the form"),
            ("SCRAM-SHA-1=[name=a,password=Secret]", "the mechanism must be"),
            ("SCRAM-SHA-256=[password=Secret]", "a name is missing"),
            ("SCRAM-SHA-256=[name=a]", "give either password or saltedpassword"),
            ("SCRAM-SHA-256=[name=a,password=]", "give either password or saltedpassword"),
            ("SCRAM-SHA-256=[name=a,password=Secret,saltedpassword=AA==]", "give either password or saltedpassword"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=AA==]", "needs the salt"),
            ("SCRAM-SHA-256=[name=a,password=Sec,ret]", "a field has no `=`"),
            ("SCRAM-SHA-256=[name=a,name=b,password=Secret]", "name is given twice"),
            ("SCRAM-SHA-256=[name=a,password=Secret,salt=!]", "salt is not base64"),
            ("SCRAM-SHA-256=[name=a,password=Secret,iterations=4095]", "iterations must be from 4096 to 16384"),
            ("SCRAM-SHA-256=[name=a,password=Secret,user=b]", "fields are name"),
        ] {
            let error = NewUser::parse(text, 5).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("Sec"), "{text}: {error}");
        }
    }
}
