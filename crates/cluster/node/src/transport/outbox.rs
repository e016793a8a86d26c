//! The bounded send queue of a link.
//!
//! A role never waits for a slow peer. Control frames have a queue of their own, so that bulk data
//! cannot displace leases and probes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use hyperscale_model::PriorityClass;
use hyperscale_wire::{EncodeError, Message, encode_message};
use tokio::sync::Notify;

/// Maximum number of queued frames per link, not counting control frames.
const WAITING_MAX: usize = 500;
/// Maximum size of those frames. Merged metrics make a few of them very large.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// Maximum number of queued control frames per link.
const CONTROL_WAITING_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushOutcome {
    Fits,
    /// The queue was full.
    OldestDropped {
        is_control: bool,
    },
}

/// The send queue of a link. The role and the link's task hold clones that share the queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox(Rc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: RefCell<Queue>,
    /// Wakes the link's task when a frame is queued or the outbox is closed.
    ready: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    control: VecDeque<Vec<u8>>,
    other: VecDeque<Vec<u8>>,
    is_closed: bool,
}

impl Outbox {
    /// Queues a message. Control frames are sent first; a full queue drops its oldest frame.
    pub(crate) fn push(&self, message: &Message) -> Result<PushOutcome, EncodeError> {
        let frame = encode_message(message)?;
        let is_control = match message.class() {
            PriorityClass::Control => true,
            PriorityClass::Dispatch | PriorityClass::Progress | PriorityClass::Bulk => false,
        };

        let mut queue = self.0.queue.borrow_mut();
        let Queue { control, other, .. } = &mut *queue;
        let (frames, max) =
            if is_control { (control, CONTROL_WAITING_MAX) } else { (other, WAITING_MAX) };

        let mut pushed = PushOutcome::Fits;
        let is_too_large =
            !is_control && frames.iter().map(Vec::len).sum::<usize>() > WAITING_BYTES_MAX;
        if frames.len() >= max || is_too_large {
            frames.pop_front();
            pushed = PushOutcome::OldestDropped { is_control };
        }
        frames.push_back(frame);
        self.0.ready.notify_one();
        Ok(pushed)
    }

    /// Ends the link once what is queued has been written.
    pub(crate) fn close(&self) {
        self.0.queue.borrow_mut().is_closed = true;
        self.0.ready.notify_one();
    }

    /// The numbers of queued control frames and other frames.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> (usize, usize) {
        let queue = self.0.queue.borrow();
        (queue.control.len(), queue.other.len())
    }

    /// Whether both are the same link.
    pub(crate) fn is_same_link(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// Waits for frames and returns them all, concatenated; `None` once closed and empty.
    pub(crate) async fn next(&self) -> Option<Vec<u8>> {
        loop {
            // The borrow must end before the wait, during which the role pushes frames.
            {
                let mut queue = self.0.queue.borrow_mut();
                let frames = queue.control.len() + queue.other.len();
                if frames > 0 {
                    let Queue { control, other, .. } = &mut *queue;
                    let queued: Vec<Vec<u8>> = control.drain(..).chain(other.drain(..)).collect();
                    return Some(queued.concat());
                }
                if queue.is_closed {
                    return None;
                }
            }
            self.0.ready.notified().await;
        }
    }
}
