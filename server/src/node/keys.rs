//! This node's part in a [key rotation](corelane_core::metadata::keys): it follows the metadata, has its files changed,
//! closes the connections that retired keys have made, and answers.

use std::rc::Rc;
use std::sync::OnceLock;
use std::sync::mpsc::Receiver;

use corelane_core::base::Uuid;
use corelane_core::limits::{KEY_RETIREMENT_MS, KEY_RETRY_MS, KEY_ROTATION_STEP_MS, REPORT_TEXT_BYTES_MAX};
use corelane_core::metadata::keys::{ANSWER, Answer, Duty, Outcome, Phase};
use corelane_core::metadata::operations::node_key;

use super::restart::receive;
use crate::connection::table::Connections;
use crate::shard::ShardSys;
use crate::shard::calls::CloseUntrusted;
use crate::sys::Class;
use crate::task_sync::all_of;

/// The result of a change of the files. They are synced and in use, unless it has failed.
#[derive(Debug)]
pub struct Performed {
    pub outcome: Outcome,
    /// Open connections may have been made with keys that are no longer trusted.
    pub has_retired: bool,
}

/// Changes the files on another thread.
pub type Perform = Box<dyn Fn(Duty) -> Receiver<Performed> + Send + Sync>;

static PERFORM: OnceLock<Perform> = OnceLock::new();

/// Lets the node in this process take part.
pub fn allow(perform: Perform) {
    PERFORM.get_or_init(|| perform);
}

/// Starts the task, on the control thread.
pub(super) fn watch<S: ShardSys>(connections: &Rc<Connections<S>>, incarnation: Option<Uuid>) {
    if let Some((perform, incarnation)) = PERFORM.get().zip(incarnation) {
        let task = follow(Rc::clone(connections), perform, incarnation.to_string());
        connections.shard.sys.spawn_as(Class::Light, "key rotation", task);
    }
}

async fn follow<S: ShardSys>(connections: Rc<Connections<S>>, perform: &'static Perform, process: String) {
    let shard = &connections.shard;
    let control = connections.services.control();
    let id = shard.settings.config.node_id;
    let key = node_key(id, ANSWER);
    let mut last = None::<(Duty, Outcome)>;
    let mut retry_at = None;
    while !shard.stopping.get() {
        let image = control.quorum.committed();
        let Some(duty) = image.operations().key_duty(id).filter(|_| !shard.is_removed_in(&image)) else {
            drop(image);
            control.quorum.published.next().await;
            continue;
        };
        let stored = image.operations().get(&key).and_then(Answer::parse);
        drop(image);
        let known = last.as_ref().filter(|(done, _)| *done == duty && retry_at.is_none_or(|at| shard.sys.now() < at));
        let Some((_, outcome)) = known else {
            let outcome = carry_out(&connections, perform, &duty).await;
            retry_at = matches!(outcome, Outcome::Failed(_)).then(|| shard.sys.now().plus_ms(KEY_RETRY_MS));
            if last.as_ref().is_none_or(|(done, before)| *done != duty || *before != outcome) {
                log(&duty, &outcome);
            }
            last = Some((duty, outcome));
            continue;
        };
        let Duty { generation, phase, .. } = duty;
        let answer = Answer { process: process.clone(), generation, phase, outcome: outcome.clone() };
        let is_answered = phase == Phase::Done || stored.as_ref() == Some(&answer);
        if is_answered && retry_at.is_none() {
            control.quorum.published.next().await;
            continue;
        }
        let is_refused = !is_answered && !control.cluster.store_setting(&key, &answer.to_string()).await;
        let pause_ms = if is_refused { KEY_RETRY_MS } else { KEY_ROTATION_STEP_MS };
        shard.sys.sleep_until(shard.sys.now().plus_ms(pause_ms)).await;
    }
}

async fn carry_out<S: ShardSys>(connections: &Connections<S>, perform: &Perform, duty: &Duty) -> Outcome {
    let shard = &connections.shard;
    let Some(Performed { outcome, has_retired }) = receive(shard, perform(duty.clone())).await else {
        return Outcome::Failed("the thread for its files cannot start".to_owned());
    };
    if has_retired {
        shard.sys.sleep_until(shard.sys.now().plus_ms(KEY_RETIREMENT_MS)).await;
        connections.close_untrusted().await;
        all_of(shard.all_shards().map(|to| shard.call(to, CloseUntrusted)).collect()).await;
    }
    match outcome {
        Outcome::Failed(why) => Outcome::Failed(why[..why.floor_char_boundary(REPORT_TEXT_BYTES_MAX)].to_owned()),
        outcome => outcome,
    }
}

fn log(duty: &Duty, outcome: &Outcome) {
    let generation = duty.generation.0;
    let phase = duty.phase.name();
    match outcome {
        Outcome::Failed(why) => tracing::warn!(generation, phase, why, "this node cannot rotate its keys"),
        Outcome::Done | Outcome::Offered(_) if duty.phase != Phase::Done => {
            tracing::info!(generation, phase, "this node has done its step of a key rotation");
        }
        _ => {}
    }
}
