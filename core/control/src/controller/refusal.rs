//! The refusals of operations on which commands act, and the one place that reads the sentences of other nodes.
//!
//! Kafka's error codes cannot tell these refusals apart, so a message ends with a token in brackets. Nodes of format
//! version 5 send no token, and their commands look for a phrase instead. Our sentences must keep those phrases.

use corelane_core::base::NodeId;

/// The notice of a loss of protection begins so. A node's report has no other field for that loss.
pub const LESS_PROTECTION: &str = "this node has less protection than at its last start";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No client may set this name, or this value. Kafka's controller accepts any name.
    UnknownOperation,
    /// A node would not take part, such as one of Kafka.
    UnsupportedNode,
    UnregisteredNode,
    LeavingNode,
    /// This very restart has begun.
    RestartBegun,
    OtherRestart,
    OutdatedPlan,
    /// The nodes have no keys to rotate.
    NoKeys,
}

struct Spelling {
    refusal: Refusal,
    token: &'static str,
    /// The part of the sentence by which format version 5 tells this refusal.
    phrase: Option<&'static str>,
}

const fn spelling(refusal: Refusal, token: &'static str, phrase: Option<&'static str>) -> Spelling {
    Spelling { refusal, token, phrase }
}

const SPELLINGS: [Spelling; 8] = [
    spelling(Refusal::UnknownOperation, " [UNKNOWN_OPERATION]", Some("is no operation that a client can set")),
    spelling(Refusal::UnsupportedNode, " [UNSUPPORTED_NODE]", Some("runs Kafka or an older Corelane")),
    spelling(Refusal::UnregisteredNode, " [UNREGISTERED_NODE]", Some("is not registered")),
    spelling(Refusal::LeavingNode, " [LEAVING_NODE]", Some("is being removed")),
    spelling(Refusal::RestartBegun, " [RESTART_BEGUN]", Some("this restart has begun")),
    spelling(Refusal::OtherRestart, " [OTHER_RESTART]", Some("another restart has just begun")),
    spelling(Refusal::OutdatedPlan, " [OUTDATED_PLAN]", Some("the plan of this restart has changed")),
    spelling(Refusal::NoKeys, " [NO_KEYS]", None),
];

impl Refusal {
    /// The end of this refusal's message.
    pub(super) fn token(self) -> &'static str {
        SPELLINGS.iter().find(|it| it.refusal == self).map_or("", |it| it.token)
    }

    /// Splits a controller's message into its refusal and the sentence for the user.
    #[must_use]
    pub fn decode(message: &str) -> (Option<Self>, &str) {
        let by_token = SPELLINGS.iter().find_map(|it| Some((Some(it.refusal), message.strip_suffix(it.token)?)));
        by_token.unwrap_or_else(|| {
            let by_phrase = SPELLINGS.iter().find(|it| it.phrase.is_some_and(|phrase| message.contains(phrase)));
            (by_phrase.map(|it| it.refusal), message)
        })
    }
}

/// The winner in the message that an unclean election or its dry run returns. ElectLeaders has no field for it.
#[must_use]
pub fn explained_leader(message: &str) -> Option<NodeId> {
    message.strip_prefix("broker ")?.split_once(" (")?.0.parse().ok().map(NodeId)
}

/// Whether a notice in a node's report says that the node has lost protection.
#[must_use]
pub fn is_loss_of_protection(notice: &str) -> bool {
    notice.starts_with(LESS_PROTECTION)
}

#[cfg(test)]
mod tests {
    use corelane_core::protocol::ApiError;

    use super::*;
    use crate::controller::operation_error::OperationError;

    #[test]
    fn a_refusal_is_recognized_by_its_token_and_by_its_sentence_of_format_version_5() {
        let id = NodeId(2);
        for (error, refusal) in [
            (OperationError::UnknownSetting("a".to_owned()), Some(Refusal::UnknownOperation)),
            (OperationError::OlderVoter(id), Some(Refusal::UnsupportedNode)),
            (OperationError::OlderBroker(id), Some(Refusal::UnsupportedNode)),
            (OperationError::OlderNode(id), Some(Refusal::UnsupportedNode)),
            (OperationError::Unregistered(id), Some(Refusal::UnregisteredNode)),
            (OperationError::Leaving(id), Some(Refusal::LeavingNode)),
            (OperationError::RestartBegun, Some(Refusal::RestartBegun)),
            (OperationError::OtherRestart, Some(Refusal::OtherRestart)),
            (OperationError::OutdatedPlan, Some(Refusal::OutdatedPlan)),
            (OperationError::OtherBalance, None),
        ] {
            let sentence = error.to_string();
            let sent = ApiError::from(error);
            assert_eq!(Refusal::decode(&sent.message), (refusal, sentence.as_str()));
            assert_eq!(Refusal::decode(&sentence), (refusal, sentence.as_str()));
        }
    }

    #[test]
    fn the_token_counts_whatever_the_sentence_says() {
        for Spelling { refusal, token, .. } in SPELLINGS {
            let message = format!("is being removed{token}");
            assert_eq!(Refusal::decode(&message), (Some(refusal), "is being removed"));
        }
    }
}
