//! What a VU does with its last page: it submits forms, and loads resources through its cache.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_expr::EvalError;
use hyperscale_protocols::{Cache, Page, PageCall, Ready};

use super::User;
use super::request::Sent;
use super::tokens::Tokens;
use crate::program::Request;

/// Resources that a VU loads at once, as browsers do from one host.
const LOADS_MAX: usize = 6;

/// What a VU remembers of a site beside its cookies. Its helpers get a clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Visit {
    page: Option<Rc<Page>>,
    /// Whether the page is the response to the last request.
    is_new: bool,
    cache: Rc<RefCell<Cache>>,
    pub(super) tokens: Tokens,
}

impl Visit {
    pub(super) fn begin_iteration(&mut self, is_new_visitor: bool) {
        self.page = None;
        if is_new_visitor {
            self.cache.take();
        }
    }
}

impl User {
    /// Keeps the last response if it is a page. After any other failure there is no page: the one
    /// before is not what the test meant.
    pub(super) fn keep_page(&mut self, sent: Sent) {
        let (visit, page) = (self.visit.get_or_insert_default(), Page::of(&self.net.kept));
        visit.is_new = page.is_some();
        if visit.is_new || sent != Sent::Well {
            visit.page = page.map(Rc::new);
        }
    }

    /// Carries out a step that takes its requests from the last page.
    pub(super) async fn of_page(&mut self, request: &Request, call: &PageCall) -> Sent {
        let (run, visit) = (Rc::clone(&self.run), self.visit.get_or_insert_default().clone());
        let requests = match &visit.page {
            _ if call.is_for_resources() && !visit.is_new => return Sent::Well,
            Some(page) => self.evaluate(|scope| {
                call.requests((page, &visit.cache.borrow()), run.context(), scope)
            }),
            None => Err(EvalError(
                "there is no form to submit: this iteration has no HTML page".to_owned(),
            )),
        };
        match requests {
            Ok(all) => match &all[..] {
                [form] if !call.is_for_resources() => self.request(request, Some(form)).await,
                _ => self.load_all(request, all, &visit.cache).await,
            },
            Err(error) => {
                self.count_unsent(request.step.step, &request.step.checks, error.0).await;
                Sent::Stuck
            }
        }
    }

    async fn load_all(
        &mut self,
        request: &Request,
        all: Vec<Ready>,
        cache: &RefCell<Cache>,
    ) -> Sent {
        let count = all.len().min(LOADS_MAX);
        let queue = RefCell::new(all.into_iter());
        let next = || queue.borrow_mut().next();
        let mut helpers = self.lend_helpers(count);
        let loads = helpers[..count].iter_mut().map(async |helper: &mut Self| {
            let mut worst = Sent::Well;
            while let Some(ready) = next() {
                let sent = helper.request(request, Some(&ready)).await;
                if sent == Sent::Well {
                    cache.borrow_mut().note(&ready, &helper.net.kept);
                }
                worst = worst.max(sent);
            }
            worst
        });
        let worst = futures_util::future::join_all(loads).await.into_iter().max();
        self.take_helpers(helpers, count);
        worst.unwrap_or(Sent::Well)
    }
}
