//! The `referer` header under the default policy of browsers, `strict-origin-when-cross-origin`.

use url::{Position, Url};

use crate::http::request::PreparedRequest;

/// Browsers reduce a longer URL to its origin (Referrer Policy, section 8.3).
const REFERER_BYTES_MAX: usize = 4_096;

impl PreparedRequest {
    /// Returns a copy that names `page` in its `referer` header, or `None` if the request has its
    /// own header or must not get one.
    pub(crate) fn with_page_referer(&self, page: &Url) -> Option<Self> {
        if self.has_header("referer") {
            return None;
        }

        let referer = page_referer(page, &self.url)?;
        let mut request = self.with_headers(&[("referer".to_owned(), referer)]);
        request.has_page_referer = true;
        Some(request)
    }

    /// Applies the policy again for a redirect to `target`. As in a browser, a later redirect does
    /// not restore what an earlier one has removed. The caller must serialize the request again.
    pub(super) fn reduce_referer(&mut self, target: &Url) {
        let previous = self.header("referer").and_then(|referer| Url::parse(referer).ok());
        self.remove_header("referer");

        if let Some(referer) = previous.and_then(|page| page_referer(&page, target)) {
            self.headers.push(("referer".to_owned(), referer));
        }
    }
}

/// The `referer` of a request from `page` to `target`. It never has credentials or a fragment.
pub(crate) fn page_referer(page: &Url, target: &Url) -> Option<String> {
    if page.scheme() == "https" && target.scheme() != "https" {
        return None;
    }

    let origin = page.origin().ascii_serialization();
    let path_and_query = &page[Position::BeforePath..Position::AfterQuery];
    let is_too_long = origin.len() + path_and_query.len() > REFERER_BYTES_MAX;
    if is_too_long || page.origin() != target.origin() {
        return Some(format!("{origin}/"));
    }
    Some(format!("{origin}{path_and_query}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_learns_only_what_a_browser_would_reveal() {
        let page = Url::parse("https://ann:secret@shop.example/cart?id=1#top").unwrap();
        let rows = [
            ("https://shop.example/pay", Some("https://shop.example/cart?id=1")),
            ("https://shop.example:8443/", Some("https://shop.example/")),
            ("https://cdn.example/", Some("https://shop.example/")),
            ("http://shop.example/", None),
        ];

        for (target, expected) in rows {
            let referer = page_referer(&page, &Url::parse(target).unwrap());

            assert_eq!(referer.as_deref(), expected, "{target}");
        }
    }

    #[test]
    fn a_very_long_url_is_reduced_to_its_origin() {
        let path = "a".repeat(REFERER_BYTES_MAX);
        let page = Url::parse(&format!("http://shop.example/{path}")).unwrap();

        assert_eq!(page_referer(&page, &page).unwrap(), "http://shop.example/");
    }
}
