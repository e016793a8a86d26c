//! Finds the site under test among the third parties in a recording.
//!
//! A *site* is a registrable domain with all of its subdomains, so `www.shop.test` and
//! `api.shop.test` are the same site.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use url::Url;

use super::timeline::TimedEntry;

/// Number of pages at the start of a recording that can decide its site.
const PAGES_MAX: usize = 20;

/// Returns the registrable domain of a URL by the Public Suffix List, or else its whole host.
pub(super) fn site_of(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.domain().and_then(psl::domain_str).unwrap_or(host).to_owned()
}

/// Returns the site of the first page that the user worked with. Without pages, as in the
/// recording of an API client, the site with the most requests wins.
pub(super) fn main_site(timeline: &[TimedEntry<'_>]) -> Option<String> {
    let requests: Vec<_> = timeline.iter().filter(|timed| is_application_request(timed)).collect();
    let sites: Vec<String> = requests.iter().map(|timed| site_of(&timed.url)).collect();
    let mut pages = requests.iter().filter(|timed| timed.entry.is_navigation()).take(PAGES_MAX);

    // A page that is the only request to its site is one that the user came from, or a frame.
    let first_used_page = pages.clone().find(|page| {
        let site = site_of(&page.url);
        page.redirect_target().is_some() || sites.iter().filter(|other| **other == site).count() > 1
    });
    if let Some(page) = first_used_page.or_else(|| pages.next()) {
        return Some(site_of(&page.url));
    }

    most_frequent(sites)
        .or_else(|| most_frequent(timeline.iter().map(|timed| site_of(&timed.url)).collect()))
}

/// Returns the origin within a site that gets most of the pages and API calls.
pub(super) fn main_origin(timeline: &[TimedEntry<'_>], site: &str) -> Option<String> {
    let origins = timeline
        .iter()
        .filter(|timed| is_application_request(timed) && site_of(&timed.url) == site)
        .map(|timed| timed.url.origin().ascii_serialization());
    most_frequent(origins.collect())
}

/// Whether a request is for a page or an API, as opposed to a static file or analytics.
fn is_application_request(timed: &TimedEntry<'_>) -> bool {
    timed.entry.is_navigation() || !(timed.is_static() || timed.is_beacon())
}

/// Returns the most frequent key. In a tie, the key that occurs first wins.
fn most_frequent(keys: Vec<String>) -> Option<String> {
    let mut ranks = BTreeMap::new();
    for (position, key) in keys.into_iter().enumerate() {
        let (count, _first_position) = ranks.entry(key).or_insert((0_usize, Reverse(position)));
        *count += 1;
    }
    ranks.into_iter().max_by_key(|(_, rank)| *rank).map(|(key, _)| key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_customers_of_one_platform_are_different_sites() {
        for (host, site) in [
            ("shop.azurewebsites.net", "shop.azurewebsites.net"),
            ("api.shop.ne.jp", "shop.ne.jp"),
            ("www.shop.test", "shop.test"),
            ("localhost", "localhost"),
            ("127.0.0.1", "127.0.0.1"),
        ] {
            assert_eq!(site_of(&Url::parse(&format!("http://{host}/")).unwrap()), site);
        }
    }
}
