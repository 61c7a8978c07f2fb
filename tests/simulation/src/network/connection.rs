//! One connection: two pipes, and what each side knows of the other.
//!
//! The end of a connection reaches the peer after everything that was sent before. Between machines it takes time like
//! any data, and waits while the link is cut.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::task::Waker;

use bytes::{Bytes, BytesMut};

use super::links::{Direction, Links};

/// The unit that travels through a pipe.
pub(super) enum Parcel {
    /// Bytes of the stream.
    Piece(Bytes),
    /// The sender has shut down writing, and still reads.
    End,
    /// The sender has ended both directions.
    Close,
    /// The sender knows nothing of the connection, or has broken it off.
    Reset,
}

/// One direction; the index of its pipe is its sender's side.
#[derive(Default)]
pub(super) struct Pipe {
    pub(super) travelling: VecDeque<Parcel>,
    /// How many parcels, from the front, would have arrived if the link had let them pass.
    pub(super) late: usize,
    /// Nothing arrives for now, although the link works.
    pub(super) is_stalled: bool,
    pub(super) arrived: BytesMut,
    pub(super) held_bytes: usize,
    /// The sender has ended it; what is in it is still delivered.
    pub(super) ended: bool,
    /// The receiver knows that.
    pub(super) end_arrived: bool,
    /// Nothing can be sent any more, as the sender knows.
    pub(super) broken_for_sender: bool,
    /// Nothing is delivered any more: the connection was reset, or the receiver is gone.
    pub(super) broken_for_receiver: bool,
    /// When the last parcel arrives; the next one does not before.
    pub(super) last_arrival_ns: u64,
    pub(super) receiver: Option<Waker>,
    pub(super) sender: Option<Waker>,
    /// An operation is in progress, even if its future was dropped.
    pub(super) receiving: bool,
    pub(super) sending: bool,
}

impl Pipe {
    pub(super) fn wake(&mut self) {
        self.receiver.take().into_iter().chain(self.sender.take()).for_each(Waker::wake);
    }
}

#[derive(Default)]
pub(super) struct Connection {
    /// The machine of each side; a test's client has none.
    pub(super) machines: [Option<IpAddr>; 2],
    /// The side's machine has lost power, and the connection with it.
    pub(super) forgotten: [bool; 2],
    pub(super) pipes: [Pipe; 2],
    /// Delay of the next answer.
    pub(super) answer_delay_ms: u64,
    /// A node pings or probes another over it.
    pub(super) is_watch: bool,
}

impl Connection {
    /// From which machine to which other one a side sends; `None` if the network between them has no faults.
    pub(super) fn direction(&self, side: usize) -> Option<Direction> {
        match (self.machines[side], self.machines[1 - side]) {
            (Some(from), Some(to)) if from != to => Some((from, to)),
            _ => None,
        }
    }

    /// Whether the parcels of a side arrive now.
    pub(super) fn lets_pass(&self, side: usize, links: &Links) -> bool {
        !self.pipes[side].is_stalled && links.let_pass(self.direction(side))
    }

    /// Delivers the oldest parcel that a side has sent. True if the receiver's machine has to answer with a reset.
    pub(super) fn deliver(&mut self, side: usize) -> bool {
        let Some(parcel) = self.pipes[side].travelling.pop_front() else { return false };
        if self.forgotten[1 - side] {
            return matches!(parcel, Parcel::Piece(_));
        }
        if let Parcel::Piece(piece) = parcel {
            let pipe = &mut self.pipes[side];
            pipe.arrived.extend_from_slice(&piece);
            pipe.receiver.take().into_iter().for_each(Waker::wake);
        } else {
            self.learn(side, &parcel);
        }
        false
    }

    /// Applies a side's shutdown, close or reset to its peer.
    pub(super) fn learn(&mut self, side: usize, parcel: &Parcel) {
        match parcel {
            Parcel::Piece(_) => {}
            Parcel::End => {
                self.pipes[side].end_arrived = true;
                self.pipes[side].wake();
                return;
            }
            Parcel::Close => self.pipes[side].end_arrived = true,
            Parcel::Reset => self.pipes[side].broken_for_receiver = true,
        }
        self.pipes[1 - side].broken_for_sender = true;
        self.pipes.iter_mut().for_each(Pipe::wake);
        if self.pipes.iter().all(|pipe| pipe.broken_for_receiver) {
            // No receiver is left. Free the buffers, so that they do not count as the broker's memory.
            for pipe in &mut self.pipes {
                (pipe.travelling, pipe.arrived) = (VecDeque::new(), BytesMut::new());
            }
        }
    }

    /// A side's machine has lost power. Its buffers are gone, and nothing is retransmitted.
    pub(super) fn forget(&mut self, side: usize) {
        self.forgotten[side] = true;
        let sent = &mut self.pipes[side];
        sent.travelling.drain(..sent.late.min(sent.travelling.len()));
        sent.late = 0;
        let received = &mut self.pipes[1 - side];
        received.held_bytes -= received.arrived.len();
        received.arrived = BytesMut::new();
    }
}
