//! The browser-like state of a VU.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_protocol_http::{Cache, Page};

use crate::tokens::{StreamGrant, Tokens};

/// A VU's last page, cache, and tokens. Its helpers get a clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Visit {
    pub(crate) page: Option<Rc<Page>>,
    /// Whether the page is the response to the last request.
    pub(crate) is_page_current: bool,
    pub(crate) cache: Rc<RefCell<Cache>>,
    pub(crate) tokens: Tokens,
    pub(crate) stream_grants: Vec<Rc<StreamGrant>>,
    pub(crate) has_begun_iteration: bool,
}

impl Visit {
    pub(crate) fn begin_iteration(&mut self, is_new_visitor: bool) {
        self.page = None;
        self.has_begun_iteration = true;
        if is_new_visitor {
            self.cache.take();
        }
    }
}
