//! Nodes from before format version 5 are refused, and all others are not.

use corelane_core::protocol::messages::{ControllerRegistrationRequest, controller_registration_request};

use super::*;
use crate::controller::leader_refusal;

const REMEDY: &str = "Stop all nodes";

/// The features that each program registers, and whether it is too old.
const PROGRAMS: [(&str, &[&str], bool); 4] = [
    ("Kafka", &[], false),
    ("format 3", &["corelane.fast.failover"], true),
    ("format 4", &["corelane.log.reports", "corelane.operations", "corelane.queues"], true),
    ("format 5", &["corelane.log.reports", "corelane.operations", "corelane.queues", "corelane.healing"], false),
];

fn has_warned(world: &mut World) -> bool {
    world.control.take_warnings().iter().any(|warning| warning.contains(REMEDY))
}

#[test]
fn only_a_broker_from_before_format_5_is_refused() {
    for (program, names, is_too_old) in PROGRAMS {
        let mut world = World::serving(true);
        let mut request = world.registration(5);
        let feature =
            |name: &&'static str| broker_registration_request::Feature { name: (*name).into(), ..Default::default() };
        request.features.extend(names.iter().map(feature));
        let expected = if is_too_old { ErrorCode::UNSUPPORTED_VERSION } else { ErrorCode::NONE };
        assert_eq!(world.ask(request).error_code, expected, "{program}");
        assert_eq!(has_warned(&mut world), is_too_old, "{program}");
    }
}

#[test]
fn only_a_controller_from_before_format_5_is_reported_and_refused_as_the_leader() {
    for (program, names, is_too_old) in PROGRAMS {
        let mut world = World::serving(true);
        let feature = |name: &&'static str| controller_registration_request::Feature {
            name: (*name).into(),
            ..Default::default()
        };
        let features = names.iter().map(feature).collect();
        let request = ControllerRegistrationRequest { controller_id: 7, features, ..Default::default() };
        assert_eq!(world.ask(request).error_code, ErrorCode::NONE, "{program}");
        assert_eq!(has_warned(&mut world), is_too_old, "{program}");
        let refusal = leader_refusal(&world.image, NodeId(7));
        assert_eq!(refusal.is_some_and(|why| why.contains(REMEDY)), is_too_old, "{program}");
    }
}
