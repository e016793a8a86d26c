//! Cookie jars, for steps, scripts, and WebSocket handshakes.

use std::cell::{LazyCell, RefCell};
use std::rc::Rc;

use hyperscale_net::clock;
use url::Url;

use crate::http::cookie::{Cookie, Site};

/// Memory for the cookies of a jar. Servers refuse much smaller headers.
const BYTES_MAX: usize = 1 << 20;
/// The longest `set-cookie` header that is stored.
const COOKIE_BYTES_MAX: usize = 64 << 10;

/// A cookie jar. Its clones are the same jar, so parallel requests all add to it.
///
/// Cookies are kept in the order in which they are sent: longer paths first, then older cookies
/// (RFC 6265, section 5.4).
#[derive(Debug, Clone, Default)]
pub struct Jar(Rc<RefCell<Vec<Cookie>>>);

impl Jar {
    /// Its cookies as text for another worker, or `None` if it has none.
    pub(crate) fn export(&self) -> Option<String> {
        (!self.is_empty()).then(|| serde_json::json!(*self.0.borrow()).to_string())
    }

    /// Reads the text of [`Self::export`]. Returns `None` if it is malformed.
    pub(crate) fn import(text: &str) -> Option<Self> {
        Some(Self(Rc::new(RefCell::new(serde_json::from_str(text).ok()?))))
    }

    /// Replaces its cookies with copies of those in another jar.
    pub(crate) fn reset_to(&self, other: Option<&Self>) {
        self.0.replace(other.map(|other| other.0.borrow().clone()).unwrap_or_default());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// The `cookie` header of a request, except for the cookies named in `without`.
    pub(crate) fn header(&self, site: Site<'_>, without: &[String]) -> Option<Vec<u8>> {
        let mut header = Vec::new();
        self.for_each_sent(site, |cookie| {
            if without.iter().all(|left_out| left_out.as_bytes() != &*cookie.name) {
                if !header.is_empty() {
                    header.extend_from_slice(b"; ");
                }
                cookie.write(&mut header);
            }
        });
        Some(header).filter(|header| !header.is_empty())
    }

    /// The `cookie` header of a request to this URL, except for the cookies named in `without`.
    #[must_use]
    pub fn sent_to(&self, url: &str, without: &[String]) -> Option<String> {
        if self.is_empty() {
            return None;
        }
        let header = self.header(Site::new(&Url::parse(url).ok()?, &[]), without)?;
        Some(String::from_utf8_lossy(&header).into_owned())
    }

    /// The names and values that a request to this URL would carry, as scripts read them.
    #[must_use]
    pub fn get(&self, url: &str) -> Vec<(String, String)> {
        let mut pairs = Vec::new();
        if !self.is_empty()
            && let Ok(url) = Url::parse(url)
        {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let add =
                |cookie: &Cookie| pairs.push((text(&cookie.name), text(cookie.plain_value())));
            self.for_each_sent(Site::new(&url, &[]), add);
        }
        pairs
    }

    /// Whether a request to this URL would carry a `Secure` cookie without TLS, as to loopback.
    #[must_use]
    pub fn sends_secure_without_tls(&self, url: &str) -> bool {
        let mut is_sent = false;
        if url.starts_with("http:")
            && self.0.borrow().iter().any(|cookie| cookie.is_secure)
            && let Ok(url) = Url::parse(url)
        {
            self.for_each_sent(Site::new(&url, &[]), |cookie| is_sent |= cookie.is_secure);
        }
        is_sent
    }

    /// Whether it has a cookie whose name or value k6 would not keep.
    #[must_use]
    pub fn has_cookie_that_k6_drops(&self) -> bool {
        let is_dropped = |cookie: &Cookie| {
            hyperscale_charset::cookie::read(&cookie.name, &cookie.value).is_none()
        };
        self.0.borrow().iter().any(is_dropped)
    }

    /// Returns the value of a cookie from any site. If several have the name, the longest path
    /// wins.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<String> {
        let cookies = self.0.borrow();
        let now = now();
        let cookie = cookies.iter().find(|cookie| {
            *cookie.name == *name.as_bytes() && cookie.expires.is_none_or(|expires| expires > now)
        })?;
        Some(String::from_utf8_lossy(cookie.plain_value()).into_owned())
    }

    /// Visits the cookies that a request to `site` carries. The clock is read only if one of them
    /// can expire.
    fn for_each_sent(&self, site: Site<'_>, visit: impl FnMut(&Cookie)) {
        let now = LazyCell::new(now);
        let is_sent = |cookie: &&Cookie| {
            cookie.is_for(site) && cookie.expires.is_none_or(|expires| expires > *now)
        };
        self.0.borrow().iter().filter(is_sent).for_each(visit);
    }

    /// Adds a cookie of a script. `attributes` are those of a `set-cookie` header from this URL,
    /// each after a semicolon. With `imitates_go`, the cookie follows k6's rules.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn set(
        &self,
        url: &str,
        (name, value): (&str, &str),
        attributes: &str,
        imitates_go: bool,
    ) -> Result<(), url::ParseError> {
        let url = Url::parse(url)?;
        let site = Site { imitates_go, ..Site::new(&url, &[]) };
        let now = now();

        // A script's name and value may contain any text, so only the attributes are parsed.
        let fits = name.len() + value.len() + attributes.len() <= COOKIE_BYTES_MAX;
        let new = Cookie::parse(format!("name={attributes}").as_bytes(), site, now);
        let new = if fits { new.map(|new| new.with_script_value(name, value)) } else { None };
        self.add(new, now);
        Ok(())
    }

    /// Handles a `set-cookie` header. As in a browser, an invalid cookie is ignored, and a full jar
    /// evicts cookies.
    pub(crate) fn receive(&self, site: Site<'_>, header: &[u8]) {
        let now = now();
        let new =
            if header.len() <= COOKIE_BYTES_MAX { Cookie::parse(header, site, now) } else { None };
        self.add(new, now);
    }

    /// Stores a cookie, or replaces the one with its name, domain, and path. `None` is a rejected
    /// cookie, which is only logged. `now` is in seconds since the Unix epoch.
    fn add(&self, new: Option<Cookie>, now: i64) {
        let Some(new) = new else { return tracing::debug!("cookie rejected") };

        let mut cookies = self.0.borrow_mut();
        let is_same = |old: &&mut Cookie| {
            old.name == new.name && old.domain == new.domain && old.path == new.path
        };
        if let Some(old) = cookies.iter_mut().find(is_same) {
            *old = new;
        } else {
            let place = cookies.partition_point(|old| old.path.len() >= new.path.len());
            cookies.reserve_exact(1); // Most VUs have one or two.
            cookies.insert(place, new);
        }

        // A server deletes a cookie by replacing it with an expired one.
        cookies.retain(|cookie| cookie.expires.is_none_or(|expires| expires > now));

        // A full jar keeps the cookies that are sent first, up to half of its limit.
        if cookies.iter().map(Cookie::memory_size).sum::<usize>() > BYTES_MAX {
            let mut bytes = 0;
            cookies.retain(|cookie| {
                bytes += cookie.memory_size();
                bytes <= BYTES_MAX / 2
            });
        }
    }

    /// Removes the cookies of a name that a request to this URL would carry.
    pub fn remove(&self, url: &str, name: &str) {
        let Ok(url) = Url::parse(url) else { return };
        let is_named = |cookie: &Cookie| *cookie.name == *name.as_bytes();
        let site = Site::new(&url, &[]);
        self.0.borrow_mut().retain(|cookie| !(is_named(cookie) && cookie.is_for(site)));
    }
}

/// Seconds since the Unix epoch.
fn now() -> i64 {
    i64::try_from(clock::wall_millis() / 1_000).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "http://shop.test/";

    fn receive(jar: &Jar, header: &str) {
        jar.receive(Site::new(&Url::parse(URL).unwrap(), &[]), header.as_bytes());
    }

    #[test]
    fn longer_paths_come_first_and_a_new_value_keeps_its_place() {
        let (jar, url) = (Jar::default(), Url::parse("http://shop.test/app/x").unwrap());
        for cookie in ["sid=root", "b=1", "a=1", "sid=app; Path=/app", "b=2"] {
            receive(&jar, cookie);
        }

        let header = |without: &[String]| jar.header(Site::new(&url, &[]), without).unwrap();

        assert_eq!(header(&[]), b"sid=app; sid=root; b=2; a=1");
        assert_eq!(header(&["sid".to_owned()]), b"b=2; a=1");
    }

    #[test]
    fn a_server_that_keeps_inventing_cookies_cannot_fill_the_memory() {
        let (jar, value) = (Jar::default(), "x".repeat(10_000));

        (0..500).for_each(|number| receive(&jar, &format!("c{number}={value}")));

        assert!((1..=BYTES_MAX / value.len()).contains(&jar.get(URL).len()));
    }

    #[test]
    fn expired_cookies_do_not_push_out_the_session() {
        let (jar, value) = (Jar::default(), "x".repeat(10_000));
        receive(&jar, "session=1");

        for number in 0..500 {
            receive(&jar, &format!("nonce{number}={value}"));
            receive(&jar, &format!("nonce{number}=; Max-Age=0"));
        }

        assert_eq!(jar.get(URL), [("session".to_owned(), "1".to_owned())]);
    }
}
