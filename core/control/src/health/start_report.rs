//! The report by which `corelane cluster restart` judges a broker that has restarted.

use corelane_core::base::NodeId;

use super::json::{Json, json_struct};

json_struct! {
    /// The outcome of a broker's start.
    StartReport {
        /// Each process has its own.
        incarnation_id: String,
        /// The notices about its settings.
        notices: Vec<String>,
        /// Its metadata may lack the leaderships that it gets back.
        is_in_maintenance: bool,
        /// The running brokers that should fetch from it, and have fetched no partition.
        absent_followers: Vec<NodeId>,
        /// Its remote store has not answered since the start, or is not the cluster's.
        store_failure: Option<String>,
    }
}

impl StartReport {
    /// DescribeConfigs returns the report as this setting of the node, if the request names it.
    pub const KEY: &str = "corelane.node.start";

    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::read(&serde_json::from_str(text).ok()?)
    }

    #[must_use]
    pub fn to_text(&self) -> String {
        self.write().to_string()
    }
}
