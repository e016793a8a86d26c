//! Cookie jars.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;

use cookie_store::{Cookie, CookieStore};
use url::Url;

/// Memory for the cookies of a jar. Servers refuse much smaller headers.
const BYTES_MAX: usize = 1 << 20;
/// The longest `set-cookie` header that is stored.
const COOKIE_BYTES_MAX: usize = 64 << 10;

/// A cookie jar. Its clones are the same jar, so parallel requests all add to it.
#[derive(Debug, Clone, Default)]
pub struct Jar(Rc<RefCell<Option<Box<CookieStore>>>>);

impl Jar {
    /// Replaces its cookies with copies of those in another jar.
    pub(crate) fn reset_to(&self, other: Option<&Self>) {
        self.0.replace(other.and_then(|other| other.0.borrow().clone()));
    }

    /// The `cookie` header of a request to this URL.
    pub(crate) fn header(&self, url: &Url) -> Option<String> {
        let mut header = String::new();
        for (name, value) in self.0.borrow().as_ref()?.get_request_values(url) {
            let separator = if header.is_empty() { "" } else { "; " };
            header.extend([separator, name, "=", value]);
        }
        Some(header).filter(|header| !header.is_empty())
    }

    /// The names and values that a request to this URL would carry.
    #[must_use]
    pub fn get(&self, url: &str) -> Vec<(String, String)> {
        let Some(store) = &*self.0.borrow() else { return Vec::new() };
        let Ok(url) = Url::parse(url) else { return Vec::new() };
        let pairs = store.get_request_values(&url);
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Adds a cookie as a response from this URL would.
    ///
    /// # Errors
    ///
    /// If the URL is invalid.
    pub fn set(&self, url: &str, cookie: &str) -> Result<(), String> {
        Url::parse(url).map(|url| self.receive(&url, cookie)).map_err(|error| error.to_string())
    }

    /// Handles a `set-cookie` header. As in a browser, a cookie that breaks the rules is ignored, and a
    /// full jar loses cookies, expired ones first.
    pub(crate) fn receive(&self, url: &Url, cookie: &str) {
        if cookie.len() > COOKIE_BYTES_MAX {
            return tracing::debug!(error = "too large", "cookie rejected");
        }
        let mut store = self.0.borrow_mut();
        let store = store.get_or_insert_default();
        if let Err(error) = store.parse(cookie, url) {
            tracing::debug!(%error, "cookie rejected");
        }
        if store.iter_any().map(weight).sum::<usize>() > BYTES_MAX {
            let mut bytes = 0;
            let kept = store.iter_unexpired().take_while(|cookie| {
                bytes += weight(cookie);
                bytes <= BYTES_MAX / 2
            });
            let Ok(kept) = CookieStore::from_cookies(kept.cloned().map(Ok::<_, Infallible>), false);
            **store = kept;
        }
    }

    /// Removes one cookie of this URL, or all of them.
    pub fn remove(&self, url: &str, name: Option<&str>) {
        let (Some(store), Ok(url)) = (&mut *self.0.borrow_mut(), Url::parse(url)) else { return };
        let found: Vec<(String, String, String)> = (store.matches(&url).into_iter())
            .filter(|cookie| name.is_none_or(|name| cookie.name() == name))
            .filter_map(|cookie| {
                let domain = String::from(cookie.domain.as_cow()?);
                Some((domain, String::from(&cookie.path), cookie.name().to_owned()))
            })
            .collect();
        for (domain, path, name) in found {
            store.remove(&domain, &path, &name);
        }
    }
}

fn weight(cookie: &Cookie<'_>) -> usize {
    size_of_val(cookie) + cookie.name().len() + cookie.value().len() + cookie.path.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://shop.test/";

    #[test]
    fn a_server_that_keeps_inventing_cookies_cannot_fill_the_memory() {
        let (jar, value) = (Jar::default(), "x".repeat(10_000));

        (0..500).for_each(|number| jar.set(URL, &format!("c{number}={value}")).unwrap());

        assert!((1..=BYTES_MAX / value.len()).contains(&jar.get(URL).len()));
    }

    #[test]
    fn expired_cookies_do_not_push_out_the_session() {
        let (jar, value) = (Jar::default(), "x".repeat(10_000));
        jar.set(URL, "session=1").unwrap();

        for number in 0..500 {
            jar.set(URL, &format!("nonce{number}={value}")).unwrap();
            jar.set(URL, &format!("nonce{number}=; Max-Age=0")).unwrap();
        }

        assert_eq!(jar.get(URL), [("session".to_owned(), "1".to_owned())]);
    }
}
