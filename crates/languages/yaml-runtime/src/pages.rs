//! Steps that use a VU's last page: submitting forms, naming the page in `referer`, and loading
//! resources through the VU's cache.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_expr::EvalError;
use hyperscale_protocol_http::{Cache, CacheLookup, Caching, Page, PageCall, PreparedCall};

use crate::request::StepOutcome;
use crate::steps::{Browsing, KeptPage, Request};
use crate::vu::StepVu;

/// Resources that a VU loads at once, as browsers do from one host.
const LOADS_MAX: usize = 6;

impl StepVu {
    /// Keeps the last response if it is a page. Any other failed request clears the page, because
    /// the previous one is not the page that the test meant.
    pub(crate) fn keep_page(&mut self, kept_page: KeptPage, outcome: StepOutcome) {
        let visit = self.state.visit.get_or_insert_default();
        let page = match kept_page {
            KeptPage::Url => Page::without_html(&self.vu.net.kept),
            KeptPage::Html => Page::of(&self.vu.net.kept),
        };
        visit.is_page_current = page.is_some();
        if visit.is_page_current || outcome != StepOutcome::Ok {
            visit.page = page.map(Rc::new);
        }
    }

    /// Runs a step that takes its requests from the last page.
    pub(crate) async fn send_from_page(
        &mut self,
        request: &Request,
        call: &PageCall,
    ) -> StepOutcome {
        let run = Rc::clone(&self.run);
        // The visit holds the VU's last HTML page and its cache. A clone shares both.
        let visit = self.state.visit.get_or_insert_default().clone();
        // A form can come from an earlier page of this iteration, but resources belong only to the
        // last response.
        if call.is_for_resources() && !visit.is_page_current {
            return StepOutcome::Ok;
        }

        // This gives one request for a form, or one for each resource that is not fresh in the
        // cache.
        let requests = match &visit.page {
            Some(page) => self.evaluate(|scope| {
                call.requests((page, &visit.cache.borrow()), run.context(), scope)
            }),
            None => Err(EvalError(
                "there is no form to submit: this iteration has no HTML page".to_owned(),
            )),
        };

        match requests {
            Ok(requests) => match &requests[..] {
                [form] if !call.is_for_resources() => self.send_request(request, Some(form)).await,
                _ => self.load_resources(request, requests, &visit.cache).await,
            },
            Err(error) => {
                // This counts a failed request, fails its checks, and pauses the VU briefly.
                self.count_unsent(request.step.step, &request.step.checks, error.0).await;
                // Unlike `Failed`, this outcome never lets the iteration continue.
                StepOutcome::MissingValue
            }
        }
    }

    /// Sends the request of a step that names the current page in `referer`, or uses the cache.
    pub(crate) async fn send_as_browser(
        &mut self,
        request: &Request,
        ready: &PreparedCall,
        browsing: Browsing,
    ) -> StepOutcome {
        let with_referer = match &self.state.visit.get_or_insert_default().page {
            Some(page) if browsing.sends_referer => page.add_referer(ready),
            Some(_) | None => None,
        };
        let ready = with_referer.as_ref().unwrap_or(ready);

        // Only a complete response sets the URL. A page that breaks off must not get that of the
        // previous request.
        self.net.kept.url.clear();

        match browsing.cache {
            Some(caching) => self.send_through_cache(request, ready, caching).await,
            None => self.send_request(request, Some(ready)).await,
        }
    }

    /// Sends the request of a step with `cache`, unless its response is fresh.
    async fn send_through_cache(
        &mut self,
        request: &Request,
        ready: &PreparedCall,
        caching: Caching,
    ) -> StepOutcome {
        let visit = self.state.visit.get_or_insert_default();
        let cache = Rc::clone(&visit.cache);
        let found = cache.borrow().find(ready, caching);
        let outcome = match found {
            CacheLookup::Fresh => {
                visit.is_page_current = false;
                return StepOutcome::Ok;
            }
            CacheLookup::Stale(conditional) => self.send_request(request, Some(&conditional)).await,
            CacheLookup::Unknown => self.send_request(request, Some(ready)).await,
        };
        cache.borrow_mut().record_response(ready, &self.net.kept);
        outcome
    }

    /// Sends requests concurrently on helper VUs, which take them from one queue. Successful
    /// responses enter the cache. Returns the worst outcome.
    async fn load_resources(
        &mut self,
        request: &Request,
        requests: Vec<PreparedCall>,
        cache: &RefCell<Cache>,
    ) -> StepOutcome {
        let count = requests.len().min(LOADS_MAX);
        let queue = RefCell::new(requests.into_iter());
        let next = || queue.borrow_mut().next();

        // Helpers are additional VUs that act with this VU's state. The list may be longer than
        // `count`, but only the first `count` helpers have received that state.
        let mut helpers = self.lend_helpers(count);
        let loads = helpers[..count].iter_mut().map(async |helper: &mut Self| {
            let mut worst = StepOutcome::Ok;
            while let Some(ready) = next() {
                let outcome = helper.send_request(request, Some(&ready)).await;
                if outcome == StepOutcome::Ok {
                    cache.borrow_mut().record_response(&ready, &helper.net.kept);
                }
                worst = worst.max(outcome);
            }
            worst
        });
        let worst = futures_util::future::join_all(loads).await.into_iter().max();

        // The VU merges the helpers' iteration state into its own, and keeps them for reuse.
        self.take_helpers(helpers, count);
        worst.unwrap_or(StepOutcome::Ok)
    }
}
