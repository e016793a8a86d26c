//! Letters that wait at a gate until the coordinator of their job fetches them.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{JobId, Time};
use hyperscale_wire::Letter;
use tokio::sync::oneshot;

/// A mailbox is removed when its coordinator has not asked for this long.
const KEPT_FOR: Duration = Duration::from_secs(10);
/// Letters beyond this size of a mailbox are dropped. Their senders repeat them.
const BYTES_MAX: usize = 8 << 20;

/// Only the gate that a coordinator asks has a mailbox for its job.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes(BTreeMap<JobId, Mailbox>);

#[derive(Debug)]
struct Mailbox {
    letters: Vec<Letter>,
    bytes: usize,
    reader: Option<oneshot::Sender<Vec<Letter>>>,
    asked_at: Time,
}

impl Mailboxes {
    /// Gives the reader the letters of a job, as soon as there are any.
    pub(crate) fn fetch(&mut self, now: Time, job: JobId, reader: oneshot::Sender<Vec<Letter>>) {
        let empty = Mailbox { letters: Vec::new(), bytes: 0, reader: None, asked_at: now };
        let mailbox = self.0.entry(job).or_insert(empty);
        (mailbox.reader, mailbox.asked_at) = (Some(reader), now);
        mailbox.deliver();
    }

    pub(crate) fn add(&mut self, letter: Letter) {
        if let Some(mailbox) = self.0.get_mut(&letter.job).filter(|it| it.bytes < BYTES_MAX) {
            mailbox.bytes += size_of::<Letter>() + letter.bytes.len();
            mailbox.letters.push(letter);
            mailbox.deliver();
        }
    }

    pub(crate) fn expire(&mut self, now: Time) {
        self.0.retain(|_, mailbox| now < mailbox.asked_at + KEPT_FOR);
    }
}

impl Mailbox {
    fn deliver(&mut self) {
        let Some(reader) = self.reader.take_if(|_| !self.letters.is_empty()) else { return };
        match reader.send(std::mem::take(&mut self.letters)) {
            Ok(()) => self.bytes = 0,
            Err(unread) => self.letters = unread,
        }
    }
}
