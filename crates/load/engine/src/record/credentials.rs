//! The credentials that a core knows, although the test has not declared them.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use hyperscale_plan::credentials::{CredentialSegments, Redactor};

use crate::work::Work;

/// A VU adds its token again before its request is shown, so a few are enough.
const AUTHORIZATIONS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct KnownCredentials {
    of_plan: OnceCell<Redactor>,
    in_paths: OnceCell<CredentialSegments>,
    /// The most recent `authorization` headers with tokens that Hyperscale has fetched.
    authorizations: RefCell<VecDeque<Rc<str>>>,
    /// A test often logs or throws the response to a failed request, which may repeat its credentials.
    pub(crate) last_failed_request: RefCell<Vec<u8>>,
}

impl KnownCredentials {
    pub(crate) fn add_authorization(&self, header: &Rc<str>) {
        let mut recent = self.authorizations.borrow_mut();
        if !recent.iter().any(|known| Rc::ptr_eq(known, header)) {
            recent.push_front(Rc::clone(header));
            recent.truncate(AUTHORIZATIONS_MAX);
        }
    }

    pub(crate) fn in_paths(&self, work: &Work) -> &CredentialSegments {
        self.in_paths.get_or_init(|| CredentialSegments::of(&work.plan))
    }

    pub(crate) fn redactor(&self, work: &Work) -> Redactor {
        let of_plan = self.of_plan.get_or_init(|| {
            let mut redactor = Redactor::new(&work.secrets);
            redactor.learn_from_plan(&work.plan);
            redactor
        });

        let mut redactor = of_plan.clone();
        for header in self.authorizations.borrow().iter() {
            redactor.learn_field("authorization", header);
        }
        redactor.learn_from(&self.last_failed_request.borrow());
        redactor
    }
}
