//! The state of a log that its layers share. Only `storage` can change it.

use std::cell::{Ref, RefCell};
use std::io;
use std::rc::Rc;

use corelane_core::partition::Partition;

/// The operations that a partition's log accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Appends and reads.
    Serving,
    /// Reads only: a write failed, and the log was not opened again since.
    Paused,
    /// Nothing until the broker is started again: a sync failed, or the log was refused.
    Fenced,
    /// Nothing: the broker stops, or the topic was deleted.
    Closed,
}

/// The state machine of a log. Every change passes through here, and must leave its offsets and positions in order.
pub(in crate::storage) struct Machine {
    name: String,
    partition: RefCell<Partition>,
}

impl Machine {
    /// # Errors
    /// As for [`check`](Self::check).
    pub(super) fn new(name: &str, recovered: Partition) -> io::Result<Rc<Self>> {
        Self::check(&recovered)?;
        Ok(Rc::new(Self { name: name.to_owned(), partition: RefCell::new(recovered) }))
    }

    /// Checks a state that was read from files. A disk can return anything, so this is no assertion.
    ///
    /// # Errors
    /// The offsets are out of order. Such a log is refused.
    pub(super) fn check(recovered: &Partition) -> io::Result<()> {
        recovered.check_order().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    #[inline]
    pub(super) fn borrow(&self) -> Ref<'_, Partition> {
        self.partition.borrow()
    }

    /// Makes a change. The process stops before a wrong offset reaches a client or a checkpoint.
    #[inline]
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Partition) -> T) -> T {
        let partition = &mut *self.partition.borrow_mut();
        let result = change(partition);
        self.assert_order(partition);
        result
    }

    #[inline(never)]
    fn assert_order(&self, partition: &Partition) {
        if let Err(error) = partition.check_order() {
            panic!("{}: {error}", self.name);
        }
    }

    pub(super) fn view(self: &Rc<Self>) -> MachineView {
        MachineView(Rc::clone(self))
    }
}

/// Read access to a [`Machine`].
pub(in crate::storage) struct MachineView(Rc<Machine>);

impl MachineView {
    pub(super) fn borrow(&self) -> Ref<'_, Partition> {
        self.0.borrow()
    }
}
