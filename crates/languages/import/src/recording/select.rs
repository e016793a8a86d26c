//! Which entries of a recording become steps. A redirect belongs to the request that caused it.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::calendar::parse_instant;
use url::Url;

use crate::model::Test;
use crate::recording::format::Entry;

/// A request with its redirects and its last response.
#[derive(Debug)]
pub(crate) struct Exchange<'a> {
    pub(crate) place: String,
    /// The request and its redirects; never empty.
    pub(crate) hops: Vec<&'a Entry<'a>>,
    /// The body of the last response.
    pub(crate) text: Cow<'a, str>,
    /// In milliseconds.
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl<'a> Exchange<'a> {
    pub(crate) fn first(&self) -> &'a Entry<'a> {
        self.hops[0]
    }

    pub(crate) fn last(&self) -> &'a Entry<'a> {
        self.hops[self.hops.len() - 1]
    }

    pub(crate) fn status(&self) -> u16 {
        u16::try_from(self.last().response.status).unwrap_or(0)
    }

    /// The URL of the last response.
    pub(crate) fn url(&self) -> &'a str {
        self.last().request.url.split('#').next().unwrap_or_default()
    }

    /// The URL of its first request.
    pub(crate) fn first_url(&self) -> &'a str {
        &self.first().request.url
    }

    pub(crate) fn is_redirected(&self) -> bool {
        self.hops.len() > 1
    }

    /// Whether the request may have created a resource.
    pub(crate) fn is_change(&self) -> bool {
        !self.first().request.method.eq_ignore_ascii_case("GET")
    }

    pub(crate) fn media_type(&self) -> String {
        self.last().response.media_type()
    }

    pub(crate) fn is_page(&self) -> bool {
        self.media_type().contains("html")
            && ["document", "frame"].contains(&self.first().purpose())
    }

    /// The headers of the last response.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.last().response.headers.iter().map(|header| (&*header.name, &*header.value))
    }

    /// The cookies that its responses set.
    pub(crate) fn cookies(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.hops.iter().flat_map(|hop| hop.response.cookies())
    }
}

/// The registrable domain of a host, guessed without the Public Suffix List.
fn site_of(url: &Url) -> String {
    let Some(url::Host::Domain(host)) = url.host() else {
        return url.host_str().unwrap_or_default().to_owned();
    };
    let labels: Vec<&str> = host.rsplit('.').collect();
    let is_shared = matches!(labels[..], [country, "co" | "com" | "org" | "net" | "gov" | "ac" | "edu", ..] if country.len() == 2);
    labels[..labels.len().min(2 + usize::from(is_shared))].join(".")
}

fn is_static(entry: &Entry<'_>, url: &Url) -> bool {
    const KINDS: [&str; 6] = ["image", "font", "script", "stylesheet", "media", "manifest"];
    const TYPES: [&str; 7] =
        ["image/", "font", "javascript", "text/css", "video/", "audio/", "wasm"];
    const ENDS: [&str; 14] = [
        "js", "mjs", "css", "map", "png", "jpg", "jpeg", "gif", "svg", "ico", "webp", "woff",
        "woff2", "ttf",
    ];
    let kind = entry.response.media_type();
    entry.request.method == "GET"
        && (KINDS.contains(&entry.purpose())
            || TYPES.iter().any(|it| kind.contains(it))
            || url.path().rsplit_once('.').is_some_and(|(_, end)| ENDS.contains(&end)))
}

fn redirect_of(entry: &Entry<'_>, url: &Url) -> Option<Url> {
    let location = entry.response.header("location").unwrap_or(&entry.response.redirect_url);
    let is_redirect =
        [301, 302, 303, 307, 308].contains(&entry.response.status) && !location.is_empty();
    let mut next = url.join(location).ok().filter(|_| is_redirect)?;
    next.set_fragment(None);
    Some(next)
}

fn text_of<'a>(entry: &'a Entry<'a>) -> Cow<'a, str> {
    let content = &entry.response.content;
    if content.encoding != "base64" {
        return Cow::Borrowed(&content.text);
    }
    let bytes = STANDARD.decode(&*content.text).unwrap_or_default();
    let kind = entry.response.header("content-type").unwrap_or_default();
    hyperscale_protocol::body_text(kind, &bytes)
        .map(|body| body.text.into_owned())
        .unwrap_or_default()
        .into()
}

/// An entry with its start in milliseconds, its number, and its URL.
type Timed<'a> = (u64, usize, &'a Entry<'a>, Url);

/// The entries that have a URL of the web, by their start.
fn in_order<'a>(entries: &'a [Entry<'a>], test: &mut Test<'_>) -> Vec<Timed<'a>> {
    const YEAR_MS: u64 = 365 * 86_400_000;
    let mut all: Vec<Timed<'_>> = Vec::new();
    for (entry, number) in entries.iter().zip(1..) {
        let start =
            parse_instant(&entry.started_date_time).or(all.last().map(|it| it.0)).unwrap_or(0);
        match Url::parse(&entry.request.url) {
            Ok(mut url) if ["http", "https", "ws", "wss"].contains(&url.scheme()) => {
                url.set_fragment(None);
                all.push((start, number, entry, url));
            }
            Ok(_) => test.report.skip_request("URLs that a browser does not send, such as `data:`"),
            Err(_) => test.report.leave_out_request(&format!("entry {number}"), "it is not HTTP"),
        }
    }
    // Safari dates a redirect to 1970, and puts it before the request that follows it.
    for at in (1..all.len()).rev() {
        if all[at - 1].0 < YEAR_MS && all[at].0 >= YEAR_MS {
            all[at - 1].0 = all[at].0;
        }
    }
    all.sort_by_key(|(start, number, ..)| (*start, *number));
    all
}

/// Whether a request only reports something, and nothing depends on its response.
fn is_beacon(entry: &Entry<'_>) -> bool {
    let content = &entry.response.content;
    let is_empty = content.text.len() <= 2 && content.size <= 2.0;
    ["ping", "beacon", "report"].contains(&entry.purpose())
        || (entry.purpose() != "document"
            && entry.request.header("sec-fetch-mode") == Some("no-cors"))
        || (is_empty && [0, 200, 202, 204].contains(&entry.response.status))
}

/// The key that most entries have; of equally frequent ones, the first.
fn most_frequent(keys: impl Iterator<Item = String>) -> Option<String> {
    let mut counts = BTreeMap::new();
    keys.enumerate()
        .for_each(|(at, key)| counts.entry(key).or_insert((0_usize, Reverse(at))).0 += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(key, _)| key)
}

/// The site that was used, and the origin in it that does most of the work.
fn target_of(all: &[Timed<'_>]) -> (Option<String>, String) {
    let useful = || {
        all.iter().filter(|it| {
            it.2.purpose() == "document" || !(is_static(it.2, &it.3) || is_beacon(it.2))
        })
    };
    // A single page of another site is one that the user came from, or a frame.
    let is_used = |page: &&Timed<'_>| {
        let site = site_of(&page.3);
        redirect_of(page.2, &page.3).is_some()
            || useful().filter(|it| site_of(&it.3) == site).nth(1).is_some()
    };
    let pages = || useful().filter(|it| it.2.purpose() == "document").take(20);
    let site = pages().find(is_used).or_else(|| pages().next()).map(|it| site_of(&it.3));
    let site = site.or_else(|| most_frequent(useful().map(|it| site_of(&it.3))));
    let site = site.or_else(|| most_frequent(all.iter().map(|it| site_of(&it.3))));
    let own = useful().filter(|it| Some(site_of(&it.3)) == site);
    let origin = most_frequent(own.map(|it| it.3.origin().ascii_serialization()));
    (site, origin.unwrap_or_default())
}

/// Returns whether an entry becomes a step, and otherwise lists it.
fn is_kept(
    test: &mut Test<'_>,
    (_, number, entry, url): &Timed<'_>,
    sites: &BTreeSet<String>,
) -> bool {
    let (place, host) = (format!("entry {number}"), url.host_str().unwrap_or_default());
    let is_foreign =
        !sites.contains(&site_of(url)) && test.options.hosts.iter().all(|it| it != host);
    let foreign = || format!("another site; --host {host} keeps it");
    match () {
        () if is_foreign && (is_static(entry, url) || is_beacon(entry)) => {
            test.report.skip_request(&foreign())
        }
        () if is_foreign => test.report.leave_out_request(&place, &foreign()),
        () if is_static(entry, url) => {
            test.report.skip_request("static files; --resources loads those of pages")
        }
        () if entry.is_cached() => test.report.skip_request("responses from the browser's cache"),
        () if entry.request.header("access-control-request-method").is_some() => {
            test.report.skip_request("the browser's CORS preflight");
        }
        () if entry.request.method == "GET"
            && entry.response.media_type() == "text/event-stream" =>
        {
            test.report.leave_out_request(
                &place,
                "a stream of events that stays open; add a step with `events` to wait for some",
            );
        }
        () if entry.response.status < 100 => {
            test.report.leave_out_request(&place, "it had no response")
        }
        () => return true,
    }
    false
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
pub(crate) fn exchanges<'a>(entries: &'a [Entry<'a>], test: &mut Test<'_>) -> Vec<Exchange<'a>> {
    let all = in_order(entries, test);
    let (site, origin) = target_of(&all);
    let mut sites: BTreeSet<String> = site.into_iter().collect();
    test.target = origin;
    let (mut exchanges, mut awaited) =
        (Vec::<Exchange<'a>>::new(), BTreeMap::<Url, VecDeque<usize>>::new());
    for timed @ &(start, number, entry, ref url) in &all {
        let (place, host) = (format!("entry {number}"), url.host_str().unwrap_or_default());
        let end = start.saturating_add(entry.time as u64);
        let at = if let Some(at) = awaited.get_mut(url).and_then(VecDeque::pop_front) {
            // A site to which the user is sent, such as for a login, belongs to the session.
            if exchanges[at].first().purpose() == "document" && sites.insert(site_of(url)) {
                test.report
                    .remark(host, "a redirect leads to another site, which the test loads too");
            }
            test.report.requests.add(true);
            exchanges[at].hops.push(entry);
            exchanges[at].end = end;
            at
        } else {
            if !is_kept(test, timed, &sites) {
                continue;
            }
            exchanges.push(Exchange { place, hops: vec![entry], text: Cow::default(), start, end });
            exchanges.len() - 1
        };
        if let Some(next) = redirect_of(entry, url) {
            awaited.entry(next).or_default().push_back(at);
        }
    }
    exchanges
        .iter_mut()
        .take(crate::model::REQUESTS_MAX * 2)
        .for_each(|it| it.text = text_of(it.last()));
    exchanges
}
