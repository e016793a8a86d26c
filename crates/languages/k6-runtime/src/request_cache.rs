//! The URLs that a script has used on a core, each parsed once, and with its last request.

use std::collections::HashMap;
use std::rc::Rc;

use hyperscale_protocol_http::{Address, PlainRequest, PreparedCall, RequestError, UrlAuth};

use crate::urls::as_k6_sends;

/// The number of URLs, the longest URL, and the longest request that are kept.
const URLS_MAX: usize = 1_000;
const URL_BYTES_MAX: usize = 1 << 10;
const REQUEST_BYTES_MAX: usize = 2 << 10;

/// VUs can share a request, because each adds the cookies of its jar when it sends it.
#[derive(Default)]
pub(crate) struct RequestCache(HashMap<String, Entry>);

struct Entry {
    address: Address,
    last: Option<Rc<PreparedCall>>,
}

impl RequestCache {
    pub(crate) fn prepare(
        &mut self,
        url: &str,
        request: PlainRequest<'_>,
    ) -> Result<Rc<PreparedCall>, RequestError> {
        if let Some(entry) = self.0.get_mut(url) {
            return entry.prepare(request);
        }

        // A request is kept only once its URL has repeated.
        let address = Address::parse(&as_k6_sends(url))?;
        let ready = PreparedCall::plain(&address, request).map(Rc::new);
        if url.len() <= URL_BYTES_MAX {
            if self.0.len() >= URLS_MAX {
                self.0.clear(); // The script's URLs rarely repeat.
            }
            self.0.insert(url.to_owned(), Entry { address, last: None });
        }
        ready
    }
}

impl Entry {
    fn prepare(&mut self, request: PlainRequest<'_>) -> Result<Rc<PreparedCall>, RequestError> {
        let PlainRequest { method, headers, body, url_auth, replaced_cookies, imitates_go: _ } =
            &request;
        // Only the method and the headers are compared, so a reused request can have nothing else.
        // `imitates_go` is the same for all requests of a script.
        let is_reusable =
            body.is_empty() && *url_auth == UrlAuth::Basic && replaced_cookies.is_empty();
        if let Some(last) = &self.last
            && is_reusable
            && last.has_method_and_headers(method, headers)
        {
            return Ok(Rc::clone(last));
        }

        let ready = Rc::new(PreparedCall::plain(&self.address, request)?);
        if is_reusable {
            let (head, _) = ready.head_and_body(0);
            if head.len() <= REQUEST_BYTES_MAX {
                self.last = Some(Rc::clone(&ready));
            }
        }
        Ok(ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each bit of the number changes one part.
    fn request(number: u8) -> PlainRequest<'static> {
        let has = |bit: u8| number >> bit & 1 == 1;
        let header = ("Authorization".to_owned(), has(0).to_string());
        PlainRequest {
            method: if has(1) { "POST" } else { "GET" },
            headers: has(2).then_some(header).into_iter().collect(),
            body: has(3).then_some(7).into_iter().collect(),
            url_auth: if has(4) { UrlAuth::Digest } else { UrlAuth::Basic },
            replaced_cookies: has(5).then(|| "session".to_owned()).into_iter().collect(),
            imitates_go: false,
        }
    }

    #[test]
    fn no_request_depends_on_the_one_before_it() {
        let mut cache = RequestCache::default();
        for url in ["http://shop.test/", "http://ann:secret@shop.test/"] {
            for number in (0..64).flat_map(|first| (0..64).flat_map(move |next| [first, next])) {
                let fresh = PreparedCall::plain(&Address::parse(url).unwrap(), request(number));

                assert_eq!(
                    format!("{:?}", cache.prepare(url, request(number))),
                    format!("{fresh:?}")
                );
            }
        }
    }

    #[test]
    fn a_repeated_request_is_not_built_again() {
        let mut cache = RequestCache::default();

        let [_, second, third] =
            [4; 3].map(|number| cache.prepare("http://shop.test/", request(number)));

        assert!(Rc::ptr_eq(&second.unwrap(), &third.unwrap()));
    }
}
