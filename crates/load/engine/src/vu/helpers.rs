//! Helpers make the concurrent calls of a VU. Each is a `Vu` with a copy of its owner's variables.
//! It shares the owner's cookies and HTTP connections, and has its own sessions of other protocols.

use std::rc::Rc;
use std::time::Instant;

use crate::vu::{IterationState, Vu};

impl Vu {
    /// Takes all helpers out of the VU. The first `count` of them have its current state.
    pub fn lend_helpers(&mut self, count: usize) -> Vec<Self> {
        while self.helpers.len() < count {
            let helper = Self::new(Rc::clone(&self.run), Rc::clone(&self.control), self.number);
            self.helpers.push(helper);
        }
        let mut helpers = std::mem::take(&mut self.helpers);
        let intended = self.iteration.intended.take();
        helpers[..count].iter_mut().for_each(|helper| self.copy_state_to(helper, intended));
        helpers
    }

    /// Takes back the helpers of [`Self::lend_helpers`], and merges the iteration state of the
    /// first `count`.
    pub fn take_helpers(&mut self, mut helpers: Vec<Self>, count: usize) {
        helpers[..count].iter_mut().for_each(|helper| self.merge_state_from(helper));
        self.helpers = helpers;
    }

    /// Lends a helper for a call that runs while this VU continues.
    pub fn lend_helper(&mut self) -> Self {
        let mut helper = self.spare_helper();
        let intended = self.iteration.intended.take();
        self.copy_state_to(&mut helper, intended);
        helper
    }

    /// Takes back the helper of [`Self::lend_helper`].
    pub fn take_helper(&mut self, mut helper: Self) {
        self.merge_state_from(&mut helper);
        self.keep_helper(helper);
    }

    /// Lends a helper without giving it this VU's state or connections.
    pub fn spare_helper(&mut self) -> Self {
        let new = || Self::new(Rc::clone(&self.run), Rc::clone(&self.control), self.number);
        self.helpers.pop().unwrap_or_else(new)
    }

    /// Takes back the helper of [`Self::spare_helper`].
    pub fn keep_helper(&mut self, helper: Self) {
        self.helpers.push(helper);
    }

    fn copy_state_to(&mut self, helper: &mut Self, intended: Option<Instant>) {
        helper.position = self.position;
        helper.without_lease = self.without_lease;
        helper.iteration = IterationState {
            intended,
            failed_by: self.iteration.failed_by,
            ..IterationState::default()
        };
        helper.locals.clone_from(&self.locals);
        helper.random = self.random.fork();
        self.net.sessions.share_with(&mut helper.net.sessions);
    }

    fn merge_state_from(&mut self, helper: &mut Self) {
        self.iteration.has_requested |= helper.iteration.has_requested;
        self.iteration.first_due = self.iteration.first_due.or(helper.iteration.first_due);
        self.iteration.failed_by = self.iteration.failed_by.or(helper.iteration.failed_by);
        self.iteration.unsent = self.iteration.unsent.or(helper.iteration.unsent.take());
        self.iteration.limit = self.iteration.limit.or(helper.iteration.limit.take());
        self.without_lease = self.without_lease.max(helper.without_lease);
    }
}
