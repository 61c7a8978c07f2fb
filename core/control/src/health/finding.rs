//! One entry of the health report, and the pieces of its text.

use corelane_core::base::NodeId;
use corelane_core::limits::FINDING_NAMES_MAX;
use serde_json::{Value, json};

use super::json::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Everything works, but it needs attention.
    Warning,
    /// A broker, voter, disk or replica is missing.
    Degraded,
    /// Some requests cannot be served.
    Unavailable,
}

impl Severity {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

macro_rules! kinds {
    ($($kind:ident $name:literal $severity:ident,)*) => {
        /// The kinds of findings, in the order of the report.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $($kind,)*
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The name in JSON and in metrics.
            #[must_use]
            pub fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// The least severity of such a finding.
            #[must_use]
            pub fn severity(self) -> Severity {
                [$(Severity::$severity,)*][self as usize]
            }
        }
    };
}

kinds! {
    NoController "no_controller" Unavailable,
    PartitionsOffline "partitions_offline" Unavailable,
    LogsOffline "logs_offline" Unavailable,
    PartitionsBelowMinIsr "partitions_below_min_isr" Unavailable,
    BrokerSilent "broker_silent" Degraded,
    BrokerDown "broker_down" Degraded,
    VoterAway "voter_away" Degraded,
    DiskFailed "disk_failed" Degraded,
    DiskFull "disk_full" Degraded,
    RemoteStoreFailing "remote_store_failing" Degraded,
    RemoteMetadataUnavailable "remote_metadata_unavailable" Degraded,
    RemoteSegmentMissing "remote_segment_missing" Degraded,
    PartitionsOutOfSync "partitions_out_of_sync" Degraded,
    TransactionsHanging "transactions_hanging" Warning,
    QueueWindowFull "queue_window_full" Warning,
    RestartFailed "restart_failed" Warning,
    QueueSettingsIgnored "queue_settings_ignored" Warning,
    ClockSkew "clock_skew" Warning,
    DiskLow "disk_low" Warning,
    RemoteCopyBehind "remote_copy_behind" Warning,
    RemoteHistoryDiverged "remote_history_diverged" Warning,
    RemoteRefetchPending "remote_refetch_pending" Warning,
    LimitNear "limit_near" Warning,
    ManyProducers "many_producers" Warning,
    BrokerCordoned "broker_cordoned" Warning,
    CertificateExpires "certificate_expires" Warning,
    CertificateRefused "certificate_refused" Warning,
    OldKeys "old_keys" Warning,
    FewVoters "few_voters" Warning,
    SingleReplica "single_replica" Warning,
    ReplicasShareRack "replicas_share_rack" Warning,
    MixedVersions "mixed_versions" Warning,
    LeftoverThrottle "leftover_throttle" Warning,
    MovesStalled "moves_stalled" Warning,
    HealingBlocked "healing_blocked" Warning,
    Healing "healing" Warning,
    Maintenance "maintenance" Warning,
    Restarting "restarting" Warning,
    Leaving "leaving" Warning,
    Balancing "balancing" Warning,
}

impl Kind {
    /// Whether only a broker with tiered storage can cause it.
    #[must_use]
    pub fn needs_tiering(self) -> bool {
        self.name().starts_with("remote_")
    }
}

/// The texts are plain, and may contain names and paths with any character.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: Kind,
    pub severity: Severity,
    pub title: String,
    pub cause: String,
    /// Sentences, of which the last introduces the command.
    pub remedy: String,
    /// It contains no name or path, so it is safe to paste into a shell.
    pub command: String,
    /// The nodes that cause it.
    pub brokers: Vec<NodeId>,
}

impl Finding {
    pub(super) fn new(kind: Kind, brokers: &[NodeId], title: &str, cause: &str, remedy: &str, arguments: &str) -> Self {
        Self {
            kind,
            severity: kind.severity(),
            title: title.to_owned(),
            cause: cause.to_owned(),
            remedy: remedy.to_owned(),
            command: format!("corelane {arguments}"),
            brokers: brokers.to_vec(),
        }
    }

    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "kind": self.kind.name(),
            "severity": self.severity.name(),
            "title": self.title,
            "cause": self.cause,
            "remedy": self.remedy,
            "command": self.command,
            "brokers": self.brokers.write(),
        })
    }
}

/// Adds the options that name a cluster to the command of a finding, unless it works on the files of a node.
#[must_use]
pub fn with_connection(command: &str, options: &str) -> String {
    let connects = matches!(
        command.split(' ').nth(1),
        Some("cluster" | "configs" | "consume" | "groups" | "topics" | "transactions")
    );
    if connects && !options.is_empty() { format!("{command} {options}") } else { command.to_owned() }
}

/// A number of bytes, as in "1.5 GiB".
#[must_use]
pub fn size(bytes: u64) -> String {
    match [(40_u32, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| bytes >> *bits > 0) {
        Some((bits, unit)) => format!("{}.{} {unit}", bytes >> bits, (u128::from(bytes) * 10 / (1_u128 << bits)) % 10),
        None => format!("{bytes} B"),
    }
}

/// As in "1 partition" and "2 partitions".
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// As in "broker 1" and "brokers 1, 2, 3, 4, 5 and 2 more".
pub(super) fn named<T: ToString>(noun: &str, names: &[T]) -> String {
    let shown = names.iter().take(FINDING_NAMES_MAX).map(T::to_string).collect::<Vec<_>>().join(", ");
    match names.len() {
        1 => format!("{noun} {shown}"),
        count if count <= FINDING_NAMES_MAX => format!("{noun}s {shown}"),
        count => format!("{noun}s {shown} and {} more", count - FINDING_NAMES_MAX),
    }
}
