//! Key rotations.

use corelane_core::metadata::keys::{ANSWER, Answer, Generation, Outcome, Phase, REQUEST};
use corelane_core::metadata::operations::{node_key, record};

use super::{NodeId, World};
use crate::controller::keys::step;

impl World {
    /// Makes one step, and returns the generation, the phase and the oldest generation.
    fn rotate(&mut self) -> (u64, Phase, u64) {
        self.write(step(&self.image, &[NodeId(1)]));
        let rotation = self.image.operations().rotation().unwrap();
        (rotation.generation.0, rotation.phase, rotation.oldest.0)
    }

    fn answer_keys(&mut self, id: i32, outcome: Outcome) {
        let rotation = self.image.operations().rotation().unwrap();
        let process = self.broker(id).incarnation_id.to_string();
        let answer = Answer { process, generation: rotation.generation, phase: rotation.phase, outcome };
        self.write(vec![record(&node_key(NodeId(id), ANSWER), Some(&answer.to_string()))]);
    }

    /// Lets these nodes do their part, and makes one step.
    fn take_part(&mut self, ids: &[i32]) -> (u64, Phase, u64) {
        let offers = self.image.operations().rotation().unwrap().phase == Phase::Offer;
        for id in ids {
            self.answer_keys(*id, if offers { Outcome::Offered(id.to_be_bytes().to_vec()) } else { Outcome::Done });
        }
        self.rotate()
    }

    fn rotating() -> Self {
        let mut world = Self::serving(true);
        world.write(vec![record(REQUEST, Some("a"))]);
        assert_eq!(world.rotate(), (1, Phase::Offer, 0));
        world
    }
}

#[test]
fn each_phase_waits_for_the_registered_process_of_every_member() {
    let mut world = World::rotating();
    let phases = [(Phase::Offer, 0), (Phase::Trust, 0), (Phase::Switch, 0), (Phase::Retire, 1)];
    for (phase, oldest) in phases {
        assert_eq!(world.take_part(&[2, 3, 4]), (1, phase, oldest));
        world.fence(4);
        world.start(4, true);
        assert_eq!(world.take_part(&[1]), (1, phase, oldest), "node 4 has another process");
        assert_eq!(world.take_part(&[4]).1, phase.next());
    }
    let operations = world.image.operations();
    assert!(!operations.is_rotating_keys());
    assert_eq!((operations.authorities().count(), operations.of_nodes().count()), (0, 0));
}

#[test]
fn a_rotation_begins_again_for_a_request_for_another_voter_and_for_a_node_that_is_ahead() {
    let mut world = World::rotating();
    world.take_part(&[1, 2, 3, 4]);
    world.write(vec![record(REQUEST, Some("b"))]);
    assert_eq!(world.rotate(), (2, Phase::Offer, 0));
    world.take_part(&[1, 2, 3, 4]);
    world.write(step(&world.image, &[NodeId(1), NodeId(9)]));
    assert_eq!(world.rotate(), (3, Phase::Offer, 0));
    world.answer_keys(2, Outcome::Needs(Generation(7)));
    assert_eq!(world.rotate(), (8, Phase::Offer, 0));
    assert_eq!(world.image.operations().key_duty(NodeId(1)).unwrap().listed.len(), 8, "listed authorities stay");
}
