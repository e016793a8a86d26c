//! Reads the published messages of a subscribed connection while no step uses it.
//!
//! Redis keeps the messages that a subscriber does not read, and disconnects the subscriber when they
//! exceed a limit. The test would then blame the server for its own pause.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_net::SweptStream;
use hyperscale_protocol::{BackgroundTask, KEPT_BYTES_MAX, Shared};

use crate::redis::notice::Notice;
use crate::redis::reply::Scan;

pub(super) struct Listener {
    /// The input after the last discarded message.
    unread: Rc<RefCell<Vec<u8>>>,
    _task: BackgroundTask,
}

impl Listener {
    /// Starts to discard messages. `unread` is input that has already been received.
    pub(super) fn start(stream: &SweptStream, unread: Vec<u8>, shared: &Shared) -> Self {
        let unread = Rc::new(RefCell::new(unread));
        let listening = listen(stream.share(), Rc::clone(&unread), shared.clone());
        Self { unread, _task: BackgroundTask::new(listening) }
    }

    /// Returns the input that the next step must parse.
    pub(super) fn stop(self) -> Vec<u8> {
        self.unread.take()
    }
}

/// Ends at anything but a message, such as an error or the end of the connection, and leaves that to
/// the next step.
async fn listen(mut stream: SweptStream, unread: Rc<RefCell<Vec<u8>>>, shared: Shared) {
    while discard_messages(&mut unread.borrow_mut()) {
        let Ok(length @ 1..) = stream.read(&shared.scratch).await else { return };
        unread.borrow_mut().extend_from_slice(&shared.scratch.borrow()[..length]);
    }
}

/// Removes the complete messages at the start of the input. Returns whether more can follow.
fn discard_messages(input: &mut Vec<u8>) -> bool {
    let mut discarded = 0;
    let needs_input = loop {
        let rest = &input[discarded..];
        let mut scan = Scan::new();
        match scan.is_complete(rest) {
            Ok(true) if matches!(Notice::parse(&rest[..scan.length]), Some(Notice::Message)) => {
                discarded += scan.length;
            }
            Ok(false) => break rest.len() <= KEPT_BYTES_MAX,
            Ok(true) | Err(_) => break false,
        }
    };

    input.drain(..discarded);
    needs_input
}
