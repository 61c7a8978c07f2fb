//! `sasl.kerberos.principal.to.local.rules`: turns a Kerberos principal into the name that ACLs and quotas use.

use super::KerberosError;
use crate::limits::MAPPING_RULE_BYTES_MAX;
use crate::pattern::java::{JavaPattern, Substitution, Undecided};
use crate::security::mapping::{Case, MappingRuleError};

/// The rules of a listener. The first one that applies counts.
#[derive(Clone, Debug)]
pub struct NameRules {
    texts: Vec<String>,
    rules: Vec<Rule>,
}

impl PartialEq for NameRules {
    fn eq(&self, other: &Self) -> bool {
        self.texts == other.texts
    }
}

impl Eq for NameRules {}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum NameRuleError {
    #[error("it has no rule, so nobody could log in; write DEFAULT")]
    Empty,
    #[error(
        "{0:?} is no rule; write DEFAULT or RULE:[n:format](pattern)s/from/to/, without a comma in a rule or \
         parentheses in its pattern"
    )]
    NotARule(String),
    #[error("the format of {0:?} has a $ without the number of a component; $0 is the realm")]
    UnknownComponent(String),
    #[error(transparent)]
    Pattern(#[from] MappingRuleError),
}

#[derive(Clone, Debug)]
enum Rule {
    /// The first component, in the default realm.
    Default,
    Format {
        components: usize,
        format: Vec<Part>,
        /// Must match the whole formatted name.
        condition: Option<JavaPattern>,
        substitution: Option<Substitution>,
        replaces_all: bool,
        case: Case,
    },
}

/// A part of a format.
#[derive(Clone, Debug)]
enum Part {
    Text(String),
    /// Component 0 is the realm.
    Component(usize),
}

impl NameRules {
    /// # Errors
    /// There is no rule, one is malformed, or its pattern is unsupported.
    pub fn parse<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Self, NameRuleError> {
        let texts: Vec<String> = texts.map(str::to_owned).collect();
        let rules = texts.iter().map(|text| Rule::parse(text)).collect::<Result<Vec<_>, _>>()?;
        if rules.is_empty() { Err(NameRuleError::Empty) } else { Ok(Self { texts, rules }) }
    }

    /// The user's name for a principal such as `alice@EXAMPLE.COM` or `kafka/host@EXAMPLE.COM`.
    ///
    /// # Errors
    /// No rule gives a simple name.
    pub fn apply(&self, principal: &str, default_realm: Option<&str>) -> Result<String, KerberosError> {
        let refuse = |why: &str| {
            KerberosError::fatal(format!("{principal} gets no name by sasl.kerberos.principal.to.local.rules: {why}"))
        };
        let parts = split(principal).ok_or_else(|| refuse("it is neither name@REALM nor name/host@REALM"))?;
        let Some(name) = self.rules.iter().find_map(|rule| rule.apply(&parts, default_realm).transpose()) else {
            return Err(refuse(&match default_realm {
                Some(realm) => format!("no rule applies, and DEFAULT is only for the realm {realm}"),
                None => "no rule applies, and krb5.conf has no default_realm for DEFAULT".to_owned(),
            }));
        };
        let name = name.map_err(|why| refuse(&why.to_string()))?;
        if name.is_empty() || name.contains(['/', '@']) {
            return Err(refuse(&format!("a rule gives {name:?}, which is empty or still has / or @")));
        }
        Ok(name)
    }
}

/// The realm, and then the one or two components. With an escaped separator, two principals could get one name.
fn split(principal: &str) -> Option<Vec<&str>> {
    let (name, realm) = principal.split_once('@')?;
    let parts: Vec<&str> = std::iter::once(realm).chain(name.split('/')).collect();
    (parts.len() <= 3 && !realm.contains(['/', '@']) && !principal.contains('\\')).then_some(parts)
}

impl Rule {
    fn parse(text: &str) -> Result<Self, NameRuleError> {
        if text == "DEFAULT" {
            return Ok(Self::Default);
        }
        let malformed = || NameRuleError::NotARule(text.to_owned());
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|it| it.split_once(']')).ok_or_else(malformed)?;
        let (components, format) = head.split_once(':').ok_or_else(malformed)?;
        let components = components.parse().map_err(|_| malformed())?;
        let format = parse_format(format, components).ok_or_else(|| NameRuleError::UnknownComponent(text.into()))?;
        let mut condition = None;
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|it| it.split_once(')')) {
            let is_cut = pattern.contains('(');
            let explain = |why| if is_cut { malformed() } else { MappingRuleError::of_pattern(pattern, why).into() };
            condition = Some(JavaPattern::of_setting(pattern, MAPPING_RULE_BYTES_MAX).map_err(explain)?);
            rest = after;
        }
        let mut substitution = None;
        let mut replaces_all = false;
        if let Some((pattern, after)) = rest.strip_prefix("s/").and_then(|it| it.split_once('/')) {
            let (to, after) = after.split_once('/').ok_or_else(malformed)?;
            let compiled = Substitution::new(pattern, to, MAPPING_RULE_BYTES_MAX);
            substitution = Some(compiled.map_err(|why| MappingRuleError::of_pattern(pattern, why))?);
            replaces_all = after.starts_with('g');
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        let case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => Case::AsIs,
            "L" => Case::Lower,
            "U" => Case::Upper,
            _ => return Err(malformed()),
        };
        Ok(Self::Format { components, format, condition, substitution, replaces_all, case })
    }

    /// `None` if the rule does not apply.
    fn apply(&self, parts: &[&str], default_realm: Option<&str>) -> Result<Option<String>, Undecided> {
        let Self::Format { components, format, condition, substitution, replaces_all, case } = self else {
            return Ok(parts.get(1).filter(|_| parts.first().copied() == default_realm).map(|name| (*name).to_owned()));
        };
        if parts.len() - 1 != *components {
            return Ok(None);
        }
        let mut name = String::new();
        for part in format {
            name.push_str(match part {
                Part::Text(text) => text,
                Part::Component(number) => parts[*number],
            });
        }
        if let Some(condition) = condition
            && !condition.matches(&name)?
        {
            return Ok(None);
        }
        if let Some(substitution) = substitution {
            name = substitution.apply(&name, *replaces_all)?;
        }
        case.apply(name).map(Some)
    }
}

/// `None` unless the number of a component follows each `$`.
fn parse_format(format: &str, components: usize) -> Option<Vec<Part>> {
    let mut pieces = format.split('$');
    let mut parts = vec![Part::Text(pieces.next()?.to_owned())];
    for piece in pieces {
        let text = piece.trim_start_matches(|c: char| c.is_ascii_digit());
        let number = piece.strip_suffix(text)?.parse().ok().filter(|number| *number <= components)?;
        parts.extend([Part::Component(number), Part::Text(text.to_owned())]);
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka 4.3.1's `KerberosShortNamer` gives the same answers.
    #[test]
    fn the_first_rule_that_applies_names_the_user() {
        for (rules, principal, name) in [
            ("DEFAULT", "alice@HOME", Some("alice")),
            ("DEFAULT", "kafka/host@HOME", Some("kafka")),
            ("DEFAULT", "alice@home", None),
            ("DEFAULT", "alice@AWAY", None),
            ("DEFAULT", "a/b/c@HOME", None),
            ("RULE:[1:$1]", "alice@AWAY", Some("alice")),
            ("RULE:[1:$1]", "kafka/host@HOME", None),
            ("RULE:[2:$2-$1.$0]/L", "kafka/Host@HOME", Some("host-kafka.home")),
            ("RULE:[1:$1]U", "alice@HOME", Some("ALICE")),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//,DEFAULT", "alice@AWAY", Some("alice")),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//,DEFAULT", "bob@HOME", Some("bob")),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//,DEFAULT", "alice@AWAY.ORG", None),
            ("RULE:[1:$1@$0](.*@HOME),DEFAULT", "alice@HOME", None),
            ("RULE:[2:$1/$2],DEFAULT", "kafka/host@HOME", None),
            ("RULE:[1:$1](lic),RULE:[1:guest]", "alice@HOME", Some("guest")),
            ("RULE:[1:$1](ali|bob),RULE:[1:guest]", "alice@HOME", Some("guest")),
            (r"RULE:[1:$1@$0](.*@\QA.B\E$)s/@\QA.B\E$//", "alice@A.B", Some("alice")),
            ("RULE:[1:$1]s/a/o/", "anna@HOME", Some("onna")),
            ("RULE:[1:$1]s/a/o/g", "anna@HOME", Some("onno")),
            ("RULE:[1:$1]s/a/o/g/U", "anna@HOME", Some("ONNO")),
            ("RULE:[1:$1]s/A/o/L", "ANNA@HOME", Some("onna")),
            ("RULE:[1:$1](app\\..*)s/app\\.(.*)/$1-app/", "app.pay@HOME", Some("pay-app")),
            (r"RULE:[1:$1](\w+)/L", "\u{212A}afka@HOME", None),
            (r"RULE:[1:$1]([\w-.]+)s/(?<first>\p{Alnum}+).*/${first}/", "a1-b.c@HOME", Some("a1")),
            ("RULE:[1:$1]s/.*/x/", "alice@HOME", Some("x")),
            ("RULE:[1:$1]s/.*/x/g", "alice@HOME", Some("xx")),
        ] {
            let applied = NameRules::parse(rules.split(',')).unwrap().apply(principal, Some("HOME"));
            assert_eq!(applied.ok().as_deref(), name, "{rules} {principal}");
        }
    }

    #[test]
    fn an_escaped_or_empty_name_is_refused() {
        let apply = |rules: &str, principal| NameRules::parse(rules.split(',')).unwrap().apply(principal, Some("R"));
        assert!(apply("DEFAULT", r"admin\/x@R").is_err());
        assert!(apply("DEFAULT", r"admin\@R@R").is_err());
        assert!(apply("RULE:[1:$1]s/.*//", "alice@R").is_err());
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for rule in [
            "default",
            "RULE:[:$1]",
            "RULE:[1:$1",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1]((a|b)c)",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[1:$1]/L/g",
            r"RULE:[1:$1]s/a/b\/",
        ] {
            assert!(NameRules::parse([rule].into_iter()).is_err(), "{rule}");
        }
        assert_eq!(NameRules::parse(std::iter::empty()), Err(NameRuleError::Empty));
    }
}
