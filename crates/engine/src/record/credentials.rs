//! The credentials that a core knows, although the test has not declared them.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use hyperscale_plan::credentials::Redactor;

use crate::run::Run;

/// A VU adds its token again before its request is shown, so a few are enough.
const AUTHORIZATIONS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct KnownCredentials {
    of_plan: OnceCell<Redactor>,
    /// The most recent `authorization` headers with tokens that Hyperscale has fetched.
    authorizations: RefCell<VecDeque<Rc<str>>>,
}

impl Run {
    /// Masks a fetched token from now on. It is added while a request is sent, so a redactor cannot
    /// learn it from that request.
    pub fn mask_authorization(&self, header: &Rc<str>) {
        let mut recent = self.extras.credentials.authorizations.borrow_mut();
        if !recent.iter().any(|known| Rc::ptr_eq(known, header)) {
            recent.push_front(Rc::clone(header));
            recent.truncate(AUTHORIZATIONS_MAX);
        }
    }

    /// Returns a redactor for text that leaves this core.
    pub fn redactor(&self) -> Redactor {
        let KnownCredentials { of_plan, authorizations } = &self.extras.credentials;
        let of_plan = of_plan.get_or_init(|| {
            let mut redactor = Redactor::new(&self.work.secrets);
            redactor.learn_from_plan(self.plan());
            redactor
        });

        let mut redactor = of_plan.clone();
        for header in authorizations.borrow().iter() {
            redactor.learn_field("authorization", header);
        }
        redactor
    }
}
