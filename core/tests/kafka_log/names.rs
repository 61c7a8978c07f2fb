//! The rules that name users, judged by Kafka's own classes (`tests/kafka-log/NameJudge.java`). Rules that a start
//! accepts must give Kafka's name, or none.

use corelane_core::security::kerberos::NameRules;
use corelane_core::security::mapping::MappingRules;

use crate::judge::Process;

const TEXTS: &[&str] = &[
    "a",
    "b",
    "ab",
    "aab",
    "abab",
    "ba",
    "Ab",
    "AB",
    "a-b.c",
    "a1_",
    "k",
    "K",
    "\u{212A}",
    "ſ",
    "ß",
    "İı",
    "Ää",
    "٣",
    "a b",
    "a\u{A0}b",
    "a\u{B}",
    "a\nb",
    "a\rb",
    "a\u{85}b",
    "a\u{2028}b",
    "]",
    "&",
    "-",
    "^",
    "$",
    "ΟΔΟΣ",
    "ΣΑ",
];

/// A rule may leave these without a name.
const DOUBTFUL_TEXTS: &[&str] = &["a\n", "ab\r\n", "a\u{2029}", "a😀", "😀b", "Α1Σ", "ΑΣ-Α", "ΑΣ.Α"];

/// Each of these must be accepted.
const PATTERNS: &str = r"\w+ \W \d \D \s \S \h \H . (?s). .$ ^. \A.\z a\Z [\w-.]+ [^\w] [^\W\d] []a] [^]a] [a-] [-a] [a&]
    [a-c-e] [a[b]] [^a[b]] [a-[b]] [a-z&&[^b]] [^a-z&&[^b]] [\w&&[^a]&&[^b]] (?i)k (?i)s (?i)[^k] (?i)[J-b] (?i)\w
    (?i:a)b a(?i)b|k ((?i)a)b (?i)a(?-i)b \p{Alnum}+ \p{Alpha} \P{Alpha} \p{ASCII} \p{Blank} \p{Cntrl} \p{Digit}
    \p{Graph} \p{Lower} \p{Print} \p{Punct} \p{Space} \p{Upper} \p{XDigit} \pL \p{Lu} \p{IsLl} \p{Nd} \p{IsLatin}
    (?i)\p{L} \x61 \x{212A} \u00e4 \t|\n|\e \Qa-b.\E \Q$ [\Q^]\E] \- ] } a{2} a+? .*a|.*b a|ab (.*)? (a|ab)+ a* b*?";

const ATOMS: &[&str] = &[
    "a", "a", "b", "b", "K", ".", ".", r"\w", r"\W", r"\s", r"\b", r"\B", "^", "$", "[ab]", "[^a]", "(?i)", "(?s)",
    "-", "|",
];
const QUANTIFIERS: &[&str] = &["", "", "", "", "?", "*", "+", "??", "*?", "+?", "{2}", "{1}", "{1,2}", "{0,1}"];
const CLASS_MEMBERS: &[&str] = &["a", "b", "k", "A", "-", "-", "^", "&", "&&[", "[", "]", r"\w", r"\D", r"\-", "."];

struct Judge(Process);

impl Judge {
    fn start(name: &str) -> Self {
        Self(Process::start(name, "NameJudge.java", "kafka", "tests/kafka/fetch"))
    }

    /// Returns the number of texts to which only Kafka gives a name, or `None` if a start refuses the rules.
    fn compare(&mut self, kind: &str, rules: &str, texts: &[&str]) -> Option<usize> {
        let suffix = if kind == "ssl" { "" } else { "@HOME" };
        let texts: Vec<_> = texts.iter().map(|text| format!("{text}{suffix}")).collect();
        let names: Vec<_> = if kind == "ssl" {
            let rules = MappingRules::parse(rules).ok()?;
            texts.iter().map(|text| rules.apply(text)).collect()
        } else {
            let rules = NameRules::parse(rules.split(',')).ok()?;
            texts.iter().map(|text| rules.apply(text, Some("HOME")).ok()).collect()
        };
        let words: Vec<_> = texts.iter().map(|text| hex(text)).collect();
        let answer = self.0.call(&format!("{kind} {} {}", hex(rules), words.join(" ")));
        assert_ne!(answer, "refused", "{rules}");
        let mut unnamed = 0;
        for ((text, ours), kafkas) in texts.iter().zip(names).zip(answer.split(' ')) {
            match ours {
                Some(name) => assert_eq!(format!("={}", hex(&name)), kafkas, "{rules} names {text:?} {name:?}"),
                None => unnamed += usize::from(kafkas != "-"),
            }
        }
        Some(unnamed)
    }

    fn assert_same(&mut self, kind: &str, rules: &str) {
        assert_eq!(self.compare(kind, rules, TEXTS), Some(0), "{rules}");
        self.compare(kind, rules, DOUBTFUL_TEXTS);
    }
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
#[ignore = "needs Java: tests/run --wide"]
fn classes_anchors_cases_and_replacements_give_kafkas_names() {
    let mut judge = Judge::start("names");
    for pattern in PATTERNS.split_whitespace() {
        judge.assert_same("ssl", &format!("RULE:{pattern}/<$0>/,DEFAULT"));
        judge.assert_same("kerberos", &format!("RULE:[1:$1]s/{pattern}/<$0>/"));
        judge.assert_same("kerberos", &format!("RULE:[1:$1]s/{pattern}/<$0>/g"));
    }
    for replacement in ["$2$1", "$11", "$01", "${first}1", r"\$x", r"\\$1", r"\$1", r"\$\3", r"\n"] {
        judge.assert_same("ssl", &format!("RULE:(?<first>.)(b)?.*/{replacement}/"));
        judge.assert_same("kerberos", &format!("RULE:[1:$1]s/(?<first>.)(b)?/{replacement}/g"));
    }
    // Unicode has given these two letters an upper case after the release of Java 25.
    let letters = ('\u{A0}'..'\u{530}').chain('\u{1E00}'..'\u{2190}').filter(|letter| !"ɷɼ".contains(*letter));
    let letters: Vec<_> = letters.map(|letter| format!("a{letter}")).collect();
    let letters: Vec<_> = letters.iter().map(String::as_str).collect();
    for case in ["L", "U"] {
        judge.assert_same("ssl", &format!("RULE:(?s)(.+)/$1/{case}"));
        judge.assert_same("kerberos", &format!(r"RULE:[1:$1@$0](\w+@HOME)s/@.*//{case},DEFAULT"));
        assert_eq!(judge.compare("kerberos", &format!("RULE:[1:$1]/{case}"), &letters), Some(0));
    }
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % count
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    fn pattern(&mut self, depth: usize) -> String {
        let mut pattern = String::new();
        for _ in 0..=self.below(3) {
            pattern += &match self.below(8) {
                0 | 1 if depth > 0 => format!("{}{})", self.pick(&["(", "(", "(?:", "(?i:"]), self.pattern(depth - 1)),
                2 if depth > 0 => format!("({}|{})", self.pattern(depth - 1), self.pattern(depth - 1)),
                3 => format!("[{}]", (0..=self.below(5)).map(|_| self.pick(CLASS_MEMBERS)).collect::<String>()),
                _ => self.pick(ATOMS).to_owned(),
            };
            pattern += self.pick(QUANTIFIERS);
        }
        pattern
    }
}

#[test]
#[ignore = "needs Java: tests/run --wide"]
fn random_rules_are_refused_or_give_kafkas_names() {
    const ROUNDS: usize = 3_000;
    let mut judge = Judge::start("random-names");
    let mut random = Random(1);
    let texts = [TEXTS, DOUBTFUL_TEXTS].concat();
    let mut accepted = 0;
    for _ in 0..ROUNDS {
        let pattern = random.pattern(2);
        let replacement = random.pick(&["<$0>", "<$0>", "<$1>", "<$1|$2>"]);
        judge.compare("kerberos", &format!("RULE:[1:$1]s/{pattern}/{replacement}/g"), &texts);
        let rules = format!("RULE:{pattern}/{replacement}/,DEFAULT");
        accepted += usize::from(judge.compare("ssl", &rules, &texts).is_some());
    }
    assert!(accepted > ROUNDS / 5, "{accepted}");
}
