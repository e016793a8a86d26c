//! Computations whose time grows with the size of a job, and that must not hold up the gate.
//!
//! A task has its own copy of all that it needs. The driver runs it on another thread, and the gate
//! continues once its outcome arrives as an input. Small tasks run at once, because handing them over
//! would take longer.

use std::fmt;

use bytes::Bytes;
use hyperscale_model::{BlobHash, Time};
use hyperscale_wire::{EncodeError, encode_value};
use serde::Serialize;

use crate::{Gate, Output};

/// A computation without I/O, which any thread can run.
pub struct Task(Box<dyn FnOnce() -> Computed + Send>);

impl Task {
    /// Runs the computation. Pass its outcome to the gate as [`crate::Input::Computed`].
    #[must_use]
    pub fn run(self) -> Computed {
        (self.0)()
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Task")
    }
}

/// The outcome of a [`Task`], with what the gate does next.
pub struct Computed(Continuation);

type Continuation = Box<dyn FnOnce(&mut Gate, Time) + Send>;

impl Computed {
    pub(crate) fn apply(self, gate: &mut Gate, now: Time) {
        (self.0)(gate, now);
    }
}

impl fmt::Debug for Computed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Computed")
    }
}

/// An encoded value with its hash.
pub(crate) struct Blob {
    pub(crate) hash: BlobHash,
    pub(crate) bytes: Bytes,
}

impl Blob {
    pub(crate) fn of(value: &impl Serialize) -> Result<Self, EncodeError> {
        let bytes = Bytes::from(encode_value(value)?);
        Ok(Self { hash: BlobHash::of(&bytes), bytes })
    }
}

impl Gate {
    /// Whether data of this size is handled at once.
    pub(crate) const fn is_small(&self, bytes: usize) -> bool {
        bytes < self.config.small_bytes
    }

    /// Runs or hands over `work` on about `bytes` of data, and passes its outcome to `then`. By that
    /// time, the gate may have handled other inputs.
    pub(crate) fn compute<T: Send + 'static>(
        &mut self,
        now: Time,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
        then: impl FnOnce(&mut Self, Time, T) + Send + 'static,
    ) {
        if self.is_small(bytes) {
            return then(self, now, work());
        }

        let task = move || {
            let outcome = work();
            Computed(Box::new(move |gate, now| then(gate, now, outcome)))
        };
        self.outputs.push(Output::Compute(Task(Box::new(task))));
    }
}
