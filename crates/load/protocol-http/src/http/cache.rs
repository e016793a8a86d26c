//! A VU's browser cache (RFC 9111). It stores freshness and validators, but no bodies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hyperscale_expr::ResponseFields as _;
use hyperscale_model::parse_http_date;
use hyperscale_net::clock;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::{KeptResponse, ResponseView};

use crate::http::call::HttpCall;
use crate::http::options::{Caching, ClientRules};
use crate::ready::PreparedCall;

/// Resources beyond this number are not cached.
const ENTRIES_MAX: usize = 2_000;
/// The longest time that a resource stays fresh, in seconds.
const FRESH_MAX: i64 = 365 * 86_400;

#[derive(Debug, Clone)]
struct Entry {
    /// Freshness lifetime, in seconds.
    lifetime: i64,
    fresh_until: Instant,
    /// Headers of the conditional request.
    conditions: Vec<(String, String)>,
}

/// What the cache has for a request.
#[derive(Debug)]
pub enum CacheLookup {
    /// A fresh response, so the request is not sent.
    Fresh,
    /// A response that must be revalidated with this conditional request.
    Stale(Box<PreparedCall>),
    /// No response is cached.
    Unknown,
}

/// Resources by their URLs.
#[derive(Debug, Default)]
pub struct Cache(BTreeMap<String, Entry>);

/// Returns the explicit or heuristic freshness lifetime of a response, in seconds. `control` is its
/// `cache-control` header in lowercase, and `now` is in seconds since the Unix epoch.
fn freshness_lifetime(
    control: &str,
    header: impl Fn(&str) -> Option<String>,
    now: i64,
) -> Option<i64> {
    let directives = || control.split(',').map(str::trim);
    if directives().any(|directive| directive == "no-cache") {
        return Some(0);
    }
    if let Some(seconds) = directives().find_map(|directive| directive.strip_prefix("max-age=")) {
        return Some(seconds.trim_matches('"').parse().unwrap_or(0));
    }

    let time = |name| parse_http_date(header(name)?.as_bytes());
    let sent = time("date").unwrap_or(now);
    match header("expires") {
        Some(_) => Some(time("expires").map_or(0, |end| end - sent)),
        // The usual heuristic is a tenth of the time since the last change (section 4.2.2).
        None => time("last-modified").map(|changed| (sent - changed) / 10),
    }
}

impl Cache {
    /// The request for a resource: none while it is fresh, and a conditional one when it is stale.
    pub(super) fn request(&self, mut call: HttpCall, now: Instant) -> Option<HttpCall> {
        match self.0.get(call.url.as_literal()?) {
            Some(entry) if now < entry.fresh_until => return None,
            Some(entry) => call.headers.extend(
                entry
                    .conditions
                    .iter()
                    .map(|(name, value)| (name.clone(), Template::literal(value))),
            ),
            None => {}
        }
        Some(call)
    }

    /// Looks up the request of a step with `cache`.
    #[must_use]
    pub fn find(&self, request: &PreparedCall, caching: Caching) -> CacheLookup {
        let PreparedCall::Http(request) = request else { return CacheLookup::Unknown };
        if request.method() != "GET" {
            return CacheLookup::Unknown;
        }

        match self.0.get(request.url()) {
            Some(entry) if caching == Caching::WhileFresh && clock::now() < entry.fresh_until => {
                CacheLookup::Fresh
            }
            Some(entry) => CacheLookup::Stale(
                PreparedCall::Http(request.with_headers(&entry.conditions)).into(),
            ),
            None => CacheLookup::Unknown,
        }
    }

    /// Records the response to a GET request.
    pub fn record_response(&mut self, request: &PreparedCall, kept: &KeptResponse) {
        if let (PreparedCall::Http(request), Some(status)) = (request, kept.status())
            && request.method() == "GET"
        {
            let now = clock::now();
            let unix_seconds = (clock::wall_millis() / 1_000).cast_signed();
            self.store(request.url(), request.rules, status, kept, now, unix_seconds);
        }
    }

    /// Replaces the entry for `url` with one for a response, or removes the entry if the response
    /// cannot be cached. Status 304 renews the old entry. `now` and `unix_seconds` are the same
    /// moment, on the monotonic clock and on the wall clock. `rules` names the client that the
    /// request imitates.
    fn store(
        &mut self,
        url: &str,
        rules: ClientRules,
        status: u16,
        kept: &KeptResponse,
        now: Instant,
        unix_seconds: i64,
    ) {
        // The view only looks up headers, so its latency and time to first byte can be zero.
        let view = ResponseView::new(kept, status, Duration::ZERO, Duration::ZERO);
        let header = |name: &str| view.header(name).map(std::borrow::Cow::into_owned);
        let control = header("cache-control").unwrap_or_default().to_ascii_lowercase();

        let previous = self.0.remove(url);
        let revalidated = if status == 304 { previous } else { None };
        let is_no_store = control.split(',').any(|directive| directive.trim() == "no-store");
        // The headers after a redirect are those of another URL.
        let is_cacheable = (status == 200 || revalidated.is_some()) && kept.url == url;
        if is_no_store || !is_cacheable || self.0.len() >= ENTRIES_MAX {
            return;
        }

        let has_cache_headers = !control.is_empty() || header("expires").is_some();
        let lifetime = match &revalidated {
            Some(revalidated) if !has_cache_headers => revalidated.lifetime,
            // With JMeter's rules, such a response stays fresh for as long as possible if it has
            // neither an explicit lifetime nor `last-modified`.
            _ if rules == ClientRules::Jmeter
                && (has_cache_headers || header("etag").is_some()) =>
            {
                freshness_lifetime(&control, header, unix_seconds).unwrap_or(FRESH_MAX)
            }
            _ => freshness_lifetime(&control, header, unix_seconds).unwrap_or(0),
        };
        let age: i64 = header("age").and_then(|age| age.parse().ok()).unwrap_or(0);
        let fresh_seconds = lifetime.saturating_sub(age).clamp(0, FRESH_MAX).unsigned_abs();

        let validators = [("etag", "if-none-match"), ("last-modified", "if-modified-since")];
        // A later request sends these headers to ask whether the resource has changed.
        let conditions = validators
            .into_iter()
            .filter_map(|(name, condition)| Some((condition.to_owned(), header(name)?)));
        let conditions =
            revalidated.map_or_else(|| conditions.collect(), |revalidated| revalidated.conditions);
        let fresh_until = now + Duration::from_secs(fresh_seconds);
        self.0.insert(url.to_owned(), Entry { lifetime, fresh_until, conditions });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://shop.example/a.css";

    /// The headers of the next request after a response, some seconds later; `None` if there is
    /// none.
    fn next(head: &str, seconds: u64) -> Option<Vec<String>> {
        let head = format!("HTTP/1.1 200 OK\ndate: Thu, 01 Jan 2026 00:00:00 GMT\n{head}\n").into();
        let kept = KeptResponse { head, url: URL.to_owned(), ..KeptResponse::default() };
        let (mut cache, now) = (Cache::default(), clock::now());
        cache.store(URL, ClientRules::Browser, 200, &kept, now, 0);
        let call = HttpCall { url: Template::literal(URL), ..HttpCall::default() };
        let call = cache.request(call, now + Duration::from_secs(seconds))?;
        Some(call.headers.into_iter().map(|(name, _)| name).collect())
    }

    #[test]
    fn a_resource_is_fresh_for_as_long_as_its_headers_say() {
        let rows = [
            ("cache-control: public, MAX-AGE=60", 60),
            ("cache-control: public\ncache-control: max-age=60\nage: 20", 40),
            ("expires: Thu, 01 Jan 2026 00:01:40 GMT", 100),
            ("cache-control: max-age=5\nexpires: Thu, 01 Jan 2026 00:01:40 GMT", 5),
            ("last-modified: Wed, 31 Dec 2025 23:50:00 GMT", 60),
        ];
        for (head, seconds) in rows {
            assert_eq!(next(head, seconds - 1), None, "{head}");
            assert!(next(head, seconds).is_some(), "{head}");
        }
    }

    #[test]
    fn a_stale_resource_is_asked_for_with_its_validators_unless_it_must_not_be_stored() {
        assert_eq!(
            next("cache-control: no-cache, max-age=9\netag: \"1\"", 0).unwrap(),
            ["if-none-match"]
        );
        assert_eq!(
            next("expires: 0\nlast-modified: 1 Jan 2020 0:0:0", 0).unwrap(),
            ["if-modified-since"]
        );
        assert_eq!(next("cache-control: no-store, max-age=9\netag: \"1\"", 0).unwrap(), [""; 0]);
    }
}
