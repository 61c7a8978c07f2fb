//! The settings of the audit log. None is dynamic, so no client can turn the log off.

use super::broker::BrokerConfig;
use super::definition::{ConfigType, find};
use super::describe::definition_of;
use super::group_table::{CLIENT_METRICS, GROUP};
use super::topic_table::TOPIC;
use crate::metadata::ConfigResourceKind;

#[derive(Clone, Debug)]
pub struct AuditConfig {
    pub is_on: bool,
    /// Successful logins get entries too.
    pub has_logins: bool,
    /// Without a file, the entries go to the standard error.
    pub file: Option<String>,
    pub file_bytes_max: u64,
    /// The present file and the rotated ones; at least 2.
    pub files_max: u32,
    pub node: i32,
}

/// That of a console or a registry which is a process of its own.
impl Default for AuditConfig {
    fn default() -> Self {
        Self { is_on: true, has_logins: false, file: None, file_bytes_max: u64::MAX, files_max: 2, node: -1 }
    }
}

impl BrokerConfig {
    #[must_use]
    pub fn audit(&self) -> AuditConfig {
        let text = |name| self.value(name).unwrap_or_default();
        AuditConfig {
            is_on: text("corelane.audit.enable") == "true",
            has_logins: text("corelane.audit.logins.enable") == "true",
            file: Some(text("corelane.audit.file")).filter(|path| !path.is_empty()).map(str::to_owned),
            file_bytes_max: text("corelane.audit.file.bytes").parse().unwrap_or(u64::MAX),
            files_max: text("corelane.audit.files").parse().unwrap_or(2),
            node: self.node_id.0,
        }
    }
}

/// Whether no log may have the value of a setting. An unknown name may be that of a plug-in's password.
#[must_use]
pub fn is_secret(kind: ConfigResourceKind, name: &str) -> bool {
    let definition = match kind {
        ConfigResourceKind::BROKER => definition_of(name),
        ConfigResourceKind::TOPIC => find(TOPIC, name),
        ConfigResourceKind::GROUP => find(GROUP, name),
        ConfigResourceKind::CLIENT_METRICS => find(CLIENT_METRICS, name),
        _ => None,
    };
    definition.is_none_or(|it| matches!(it.kind, ConfigType::Password | ConfigType::Unknown))
}
