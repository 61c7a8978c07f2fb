//! Counts the passes over many logs that are in progress.
//!
//! A pass yields to other tasks several times. A reader that is woken each time would get many small responses, so
//! readers of heavy writes wait for the end of a pass.

use std::cell::Cell;
use std::rc::Rc;

use crate::task_sync::Signal;

#[derive(Default)]
pub(crate) struct Passes {
    open: Cell<usize>,
    pub(crate) ended: Signal,
}

impl Passes {
    pub(crate) fn begin(self: &Rc<Self>) -> Pass {
        self.open.update(|open| open + 1);
        Pass(Rc::clone(self))
    }

    pub(crate) fn is_any_open(&self) -> bool {
        self.open.get() > 0
    }
}

/// Ends its pass on drop.
pub(crate) struct Pass(Rc<Passes>);

impl Drop for Pass {
    fn drop(&mut self) {
        self.0.open.update(|open| open - 1);
        self.0.ended.raise();
    }
}
