//! Settings of the authorizer. There is one, Kafka's `StandardAuthorizer`; `security::acl` has its rules.

use super::broker::Reader;
use crate::compact::CompactCollect;
use crate::security::acl::AclRules;

const CLASS: &str = "authorizer.class.name";
const SUPER_USERS: &str = "super.users";
const WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";
/// The class that comes with Kafka, whose rules are built in here.
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Whether the authorizer reads this setting. Kafka's table of broker settings lists only the authorizer's class.
pub(super) fn reads(name: &str) -> bool {
    name == SUPER_USERS || name == WITHOUT_ACL
}

impl Reader {
    /// The rules that apply in addition to the ACLs; `None` if authorization is off.
    pub(super) fn authorizer(&mut self) -> Option<AclRules> {
        match self.text(CLASS).trim() {
            "" => {
                for name in [SUPER_USERS, WITHOUT_ACL] {
                    if self.set.contains_key(name) {
                        let why = format!("everybody may do everything without {CLASS}={STANDARD}");
                        self.note_no_effect(name, &why);
                    }
                }
                return None;
            }
            STANDARD => {}
            other => {
                let message =
                    format!("this version has no {other}; set it to {STANDARD}, which works with Kafka's ACLs");
                self.fail(CLASS, message);
                return None;
            }
        }
        let text = self.text(SUPER_USERS).to_owned();
        let named = text.split(';').map(str::trim).filter(|name| !name.is_empty());
        let super_users = named.map(str::to_owned).collect_set();
        if let Some(wrong) = super_users.iter().find(|name| !name.contains(':')) {
            self.fail(SUPER_USERS, format!("`{wrong}` has no type; write User:{wrong}, with semicolons between users"));
        } else if text.contains(",User:") {
            // Subjects of certificates contain commas, so Kafka does not split at them.
            let message = format!("{SUPER_USERS} names one user here: {text}; between users there are semicolons");
            self.notice(SUPER_USERS, message);
        }
        let allows_without_acl = match self.text(WITHOUT_ACL).trim().to_ascii_lowercase().as_str() {
            "true" => true,
            "" | "false" => false,
            other => {
                let message = format!("`{other}` is neither true nor false");
                self.fail(WITHOUT_ACL, message);
                false
            }
        };
        Some(AclRules { super_users, allows_without_acl })
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, parse_properties};
    use crate::security::acl::AclRules;

    fn read(text: &str) -> Result<(Option<AclRules>, Vec<String>), String> {
        let settings = parse_properties("f", text).unwrap();
        match BrokerConfig::from_settings(&settings) {
            Ok((config, notices)) => Ok((config.authorizer, notices.iter().map(ToString::to_string).collect())),
            Err(errors) => Err(errors.iter().map(ToString::to_string).collect()),
        }
    }

    #[test]
    fn rules_are_those_of_the_file() {
        const ON: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
        let rules = |users: &[&str], allows_without_acl| {
            let super_users = users.iter().map(|user| (*user).to_owned()).collect();
            Ok((Some(AclRules { super_users, allows_without_acl }), Vec::new()))
        };
        assert_eq!(read(""), Ok((None, Vec::new())));
        assert_eq!(read(ON), rules(&[], false));
        let both = "super.users= User:CN=a,O=b ; User:c;\nallow.everyone.if.no.acl.found=True";
        assert_eq!(read(&format!("{ON}{both}")), rules(&["User:CN=a,O=b", "User:c"], true));

        for (text, wanted) in [
            ("authorizer.class.name=X", "f:1: authorizer.class.name: this version has no X"),
            (&format!("{ON}super.users=admin"), "f:2: super.users: `admin` has no type; write User:admin"),
            (&format!("{ON}allow.everyone.if.no.acl.found=yes"), "`yes` is neither true nor false"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
        for (text, wanted) in [
            ("super.users=User:a", "super.users has no effect: everybody may do everything"),
            (&format!("{ON}super.users=User:a,User:b"), "super.users names one user here: User:a,User:b"),
        ] {
            let (_, notices) = read(text).unwrap();
            assert!(notices.len() == 1 && notices[0].contains(wanted), "{notices:?}");
        }
    }
}
