//! One result of `corelane check`.

use serde::Serialize;

/// Whether something costs latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    /// The broker cannot do what its settings ask.
    Fails,
    /// It costs latency.
    Costs,
    /// It is not known to cost latency, but the operator should know of it.
    Note,
    /// Nothing is wrong.
    Fine,
    /// The machine does not expose this information.
    Unknown,
}

impl Verdict {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Fails => "FAILS",
            Self::Costs => "COSTS",
            Self::Note => "note",
            Self::Fine => "fine",
            Self::Unknown => "unknown",
        }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) verdict: Verdict,
    /// The state of the machine.
    pub(super) found: String,
    /// How it costs latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) why: Option<String>,
    /// The command or file that fixes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fix: Option<String>,
    /// The shell commands of a fix that needs no decision.
    #[serde(skip)]
    pub(super) commands: Vec<String>,
    /// Times that the check measured.
    #[serde(flatten)]
    pub(super) measured: Option<SyncTimes>,
}

/// The durations of small synced writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct SyncTimes {
    pub(super) syncs: usize,
    pub(super) median_us: u64,
    pub(super) worst_us: u64,
}

/// Why a check has no result: a file is missing or is not in the documented format.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unknown(pub(super) String);

/// A finding, or the reason why there is none.
pub(super) type Outcome = Result<Finding, Unknown>;

impl Finding {
    pub(super) fn costs(found: impl Into<String>, why: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            verdict: Verdict::Costs,
            found: found.into(),
            why: Some(why.into()),
            fix: Some(fix.into()),
            commands: Vec::new(),
            measured: None,
        }
    }

    /// A cost that one shell command removes. `remark` ends the sentence of the fix.
    pub(super) fn curable(found: impl Into<String>, why: &str, command: &str, remark: &str) -> Self {
        Self::costs(found, why, format!("`{command}`{remark}")).with_command(command)
    }

    pub(super) fn with_command(self, command: &str) -> Self {
        Self { commands: vec![command.to_owned()], ..self }
    }

    pub(super) fn note(found: impl Into<String>, why: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { verdict: Verdict::Note, ..Self::costs(found, why, fix) }
    }

    /// `why` names the remedy too.
    pub(super) fn fails(found: String, why: String) -> Self {
        Self { verdict: Verdict::Fails, why: Some(why), ..Self::fine(found) }
    }

    pub(super) fn fine(found: impl Into<String>) -> Self {
        Self { verdict: Verdict::Fine, found: found.into(), why: None, fix: None, commands: Vec::new(), measured: None }
    }
}

impl From<Unknown> for Finding {
    fn from(Unknown(reason): Unknown) -> Self {
        Self { verdict: Verdict::Unknown, ..Self::fine(reason) }
    }
}
