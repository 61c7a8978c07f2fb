//! The code that no record passes: administrative requests, the control thread, and the start and stop of the node.
//!
//! Generic code becomes machine code in the crate that names its type. The shards reach this code only through
//! pointers, so another crate can compile it, at the same time and with less optimisation.

use std::pin::Pin;
use std::rc::Rc;

use super::serve::{ServeCall, serve_control};
use super::{Ready, StartError, lead};
use crate::api::{handle_as_broker, handle_as_controller};
use crate::connection::table::Connections;
use crate::replication::roles::Leading;
use crate::services::ColdHandlers;
use crate::shard::{Shard, ShardSys};
use crate::tiering;

type Task<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;
type Lead<S> =
    for<'a> fn(&'a Rc<Connections<S>>, Task<'a, ()>, Box<dyn FnOnce(Ready) + 'a>) -> Task<'a, Result<(), StartError>>;

/// The entries to the cold code. The caller of `default` compiles all that they call, and the tasks that they spawn.
pub struct ColdCode<S: ShardSys> {
    pub(super) handlers: ColdHandlers<S>,
    pub(super) serve_control: ServeCall<S>,
    pub(super) lead: Lead<S>,
    pub(super) start_tiering: fn(&Rc<Shard<S>>, &Rc<Leading<S>>),
}

impl<S: ShardSys> Default for ColdCode<S> {
    fn default() -> Self {
        Self {
            handlers: ColdHandlers {
                handle_as_broker: handle_as_broker::<S, true>,
                handle_as_controller: handle_as_controller::<S, true>,
            },
            serve_control,
            start_tiering: tiering::start,
            lead: |connections, stop, ready| Box::pin(lead(connections, stop, ready)),
        }
    }
}
