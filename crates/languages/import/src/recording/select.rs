//! Decides which entries of a recording become steps, and accounts for all others in the report.
//!
//! A browser records each hop of a redirect as an entry of its own, while a step follows redirects
//! itself. So the hops are joined with the request that caused them, into one [`Exchange`].

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::Url;

use super::exchange::Exchange;
use super::format::Entry;
use super::site::{main_origin, main_site, site_of};
use super::timeline::{self, TimedEntry};
use crate::model::{REQUESTS_MAX, Test};

/// Maximum number of response bodies that are decoded. It exceeds the number of requests in a test,
/// because some exchanges may turn out to be invalid.
const BODIES_MAX: usize = REQUESTS_MAX * 2;

/// Returns the exchanges that the test should repeat, in order, and proposes the test's target.
pub(crate) fn exchanges<'a>(entries: &'a [Entry<'a>], test: &mut Test<'_>) -> Vec<Exchange<'a>> {
    let timeline = timeline::in_order(entries, &mut test.report);
    let site = main_site(&timeline);
    test.target = site.as_ref().and_then(|site| main_origin(&timeline, site)).unwrap_or_default();

    let mut selection = Selection { sites: site.into_iter().collect(), ..Selection::default() };
    for timed in &timeline {
        selection.add_entry(timed, test);
    }

    for exchange in selection.exchanges.iter_mut().take(BODIES_MAX) {
        exchange.text = response_text(exchange.last());
    }
    selection.exchanges
}

#[derive(Default)]
struct Selection<'a> {
    exchanges: Vec<Exchange<'a>>,
    /// The registrable domains whose requests are kept.
    sites: BTreeSet<String>,
    /// For each URL, the indexes of the exchanges that were redirected there and still wait for
    /// that hop, oldest first.
    redirected_to: BTreeMap<Url, VecDeque<usize>>,
}

impl<'a> Selection<'a> {
    /// Adds an entry as the next hop of an exchange or as a new exchange, or leaves it out.
    fn add_entry(&mut self, timed: &TimedEntry<'a>, test: &mut Test<'_>) {
        let redirected = self.redirected_to.get_mut(&timed.url).and_then(VecDeque::pop_front);
        let index = if let Some(index) = redirected {
            self.add_hop(index, timed, test);
            index
        } else if self.keep_or_report(timed, test) {
            self.exchanges.push(Exchange {
                place: timed.place(),
                hops: vec![timed.entry],
                text: Cow::default(),
                start_ms: timed.start_ms,
                end_ms: timed.end_ms(),
            });
            self.exchanges.len() - 1
        } else {
            return;
        };

        if let Some(target) = timed.redirect_target() {
            self.redirected_to.entry(target).or_default().push_back(index);
        }
    }

    fn add_hop(&mut self, index: usize, hop: &TimedEntry<'a>, test: &mut Test<'_>) {
        let exchange = &mut self.exchanges[index];
        // A site to which the user is sent, such as for a login, belongs to the session.
        if exchange.first().is_navigation() && self.sites.insert(site_of(&hop.url)) {
            let note = "a redirect leads to another site, which the test loads too";
            test.report.remark(hop.host(), note);
        }

        test.report.requests.add(true);
        exchange.hops.push(hop.entry);
        exchange.end_ms = hop.end_ms();
    }

    /// Returns whether an entry becomes a step, and otherwise reports why not.
    ///
    /// The report only counts a *skipped* request, which a load test does not need. It lists a
    /// request that is *left out* as a difference, because the session may depend on it.
    fn keep_or_report(&self, timed: &TimedEntry<'_>, test: &mut Test<'_>) -> bool {
        let Entry { request, response, .. } = timed.entry;
        let host = timed.host();
        let is_third_party = !self.sites.contains(&site_of(&timed.url))
            && test.options.hosts.iter().all(|wanted| wanted != host);

        let report = &mut test.report;
        if is_third_party {
            let reason = format!("another site; --host {host} keeps it");
            // Static files are images, scripts, fonts, and the like. A beacon only reports
            // something, and nothing depends on its response.
            if timed.is_static() || timed.is_beacon() {
                report.skip_request(&reason);
            } else {
                report.leave_out_request(&timed.place(), &reason);
            }
        } else if timed.is_static() {
            report.skip_request("static files; --resources loads those of pages");
        } else if timed.entry.is_cached() {
            report.skip_request("responses from the browser's cache");
        } else if request.header("access-control-request-method").is_some() {
            report.skip_request("the browser's CORS preflight");
        } else if request.method == "GET" && response.media_type() == "text/event-stream" {
            let reason =
                "a stream of events that stays open; add a step with `events` to wait for some";
            report.leave_out_request(&timed.place(), reason);
        } else if response.status < 100 {
            report.leave_out_request(&timed.place(), "it had no response");
        } else {
            return true;
        }
        false
    }
}

/// Returns the body of the response, or an empty string if it cannot be decoded.
fn response_text<'a>(entry: &'a Entry<'a>) -> Cow<'a, str> {
    let content = &entry.response.content;
    if content.encoding != "base64" {
        return Cow::Borrowed(&content.text);
    }

    let bytes = STANDARD.decode(&*content.text).unwrap_or_default();
    let content_type = entry.response.header("content-type").unwrap_or_default();
    let body = hyperscale_protocol::body_text(content_type, &bytes);
    Cow::Owned(body.map(|body| body.text.into_owned()).unwrap_or_default())
}
