//! A VU's browser cache (RFC 9111). It stores freshness and validators, but no bodies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hyperscale_expr::ResponseFields as _;
use hyperscale_model::parse_http_date;
use hyperscale_net::clock;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::{KeptResponse, ResponseView};

use crate::http::call::HttpCall;
use crate::http::options::{Caching, Like};
use crate::ready::Ready;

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
pub enum Cached {
    /// A fresh response, so the request is not sent.
    Fresh,
    /// Validators; this request sends them.
    Stale(Box<Ready>),
    /// Nothing.
    Unknown,
}

/// Resources by their URLs.
#[derive(Debug, Default)]
pub struct Cache(BTreeMap<String, Entry>);

/// The explicit or heuristic freshness lifetime of a response, in seconds.
fn lifetime(control: &str, header: impl Fn(&str) -> Option<String>, now: i64) -> Option<i64> {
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
        None => time("last-modified").map(|changed| (sent - changed) / 10),
    }
}

impl Cache {
    /// The request for a resource: none while it is fresh, and a conditional one when it is stale.
    pub(super) fn request(&self, mut call: HttpCall, now: Instant) -> Option<HttpCall> {
        match self.0.get(call.url.as_literal()?) {
            Some(entry) if now < entry.fresh_until => return None,
            Some(entry) => call.headers.extend(
                entry.conditions.iter().map(|(name, it)| (name.clone(), Template::literal(it))),
            ),
            None => {}
        }
        Some(call)
    }

    /// Looks up the request of a step with `cache`.
    #[must_use]
    pub fn find(&self, request: &Ready, caching: Caching) -> Cached {
        let Ready::Http(request) = request else { return Cached::Unknown };
        match self.0.get(request.url()).filter(|_| request.method() == "GET") {
            Some(entry) if caching == Caching::WhileFresh && clock::now() < entry.fresh_until => {
                Cached::Fresh
            }
            Some(entry) => {
                Cached::Stale(Ready::Http(request.with_headers(&entry.conditions)).into())
            }
            None => Cached::Unknown,
        }
    }

    /// Records the response to a GET request.
    pub fn note(&mut self, request: &Ready, kept: &KeptResponse) {
        if let (Ready::Http(request), Some(status)) = (request, kept.status())
            && request.method() == "GET"
        {
            self.note_at(
                (request.url(), request.like),
                status,
                kept,
                (clock::now(), (clock::wall_millis() / 1_000).cast_signed()),
            );
        }
    }

    /// `wall` is in seconds since the Unix epoch.
    fn note_at(
        &mut self,
        (url, like): (&str, Like),
        status: u16,
        kept: &KeptResponse,
        (now, wall): (Instant, i64),
    ) {
        let view = ResponseView::new(kept, status, Duration::ZERO, Duration::ZERO);
        let header = |name: &str| view.header(name).map(std::borrow::Cow::into_owned);
        let control = header("cache-control").unwrap_or_default().to_ascii_lowercase();
        let known = self.0.remove(url).filter(|_| status == 304);
        let is_refused = control.split(',').any(|directive| directive.trim() == "no-store");
        // The headers after a redirect are those of another URL.
        let is_kept = (status == 200 || known.is_some()) && kept.url == url;
        if is_refused || !is_kept || self.0.len() >= ENTRIES_MAX {
            return;
        }
        let is_stated = !control.is_empty() || header("expires").is_some();
        let lifetime = match &known {
            Some(known) if !is_stated => known.lifetime,
            // JMeter keeps a response that has a validator, but neither a lifetime nor a date.
            _ if like == Like::Jmeter && (is_stated || header("etag").is_some()) => {
                lifetime(&control, header, wall).unwrap_or(FRESH_MAX)
            }
            _ => lifetime(&control, header, wall).unwrap_or(0),
        };
        let age: i64 = header("age").and_then(|age| age.parse().ok()).unwrap_or(0);
        let left = lifetime.saturating_sub(age).clamp(0, FRESH_MAX).unsigned_abs();
        let validators = [("etag", "if-none-match"), ("last-modified", "if-modified-since")];
        let conditions = validators
            .into_iter()
            .filter_map(|(name, condition)| Some((condition.to_owned(), header(name)?)));
        let conditions = known.map_or_else(|| conditions.collect(), |known| known.conditions);
        let fresh_until = now + Duration::from_secs(left);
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
        cache.note_at((URL, Like::Browser), 200, &kept, (now, 0));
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
