//! The last page of a VU, and the requests that a browser derives from it: forms and resources.

use hyperscale_expr::{BodyError, Document, EvalError, Scope};
use hyperscale_metrics::matches_pattern;
use hyperscale_net::clock;
use hyperscale_plan::Call;
use hyperscale_plan::expr::Template;
use hyperscale_protocol::{Context, KeptResponse, Reservation, whole_body};
use url::{Position, Url};

use crate::credential_scope::{self, Destination, Provenance, may_send};
use crate::http::address::origin_of;
use crate::http::cache::Cache;
use crate::http::call::{Body, FromPage, HttpCall, PartContent, Submit};
use crate::http::form::fill_in;
use crate::http::request::PreparedRequest;
use crate::http::request::referer::page_referer;
use crate::ready::PreparedCall;

/// Maximum number of resources per page.
const RESOURCES_MAX: usize = 1_000;

/// A step that takes its requests from the last page.
#[derive(Debug)]
pub struct PageCall {
    step: Box<HttpCall>,
    source: FromPage,
}

impl PageCall {
    /// `None` if the call does not refer to the last page.
    #[must_use]
    pub fn of(call: &Call) -> Option<Self> {
        // A malformed call is refused when it is planned.
        let mut step = Box::new(HttpCall::read(call).ok()??);
        Some(Self { source: step.page.take()?, step })
    }

    /// Whether it loads resources. Otherwise it submits a form.
    #[must_use]
    pub const fn is_for_resources(&self) -> bool {
        matches!(self.source, FromPage::Resources(_))
    }

    /// The request of its form, or those for the resources that are not fresh in the cache.
    ///
    /// # Errors
    ///
    /// If the page cannot be read, lacks the form or one of its fields, or has too many resources.
    pub fn requests(
        &self,
        (page, cache): (&Page, &Cache),
        context: Context<'_>,
        scope: &mut dyn Scope,
    ) -> Result<Vec<PreparedCall>, EvalError> {
        let calls = match &self.source {
            FromPage::Form(submit) => vec![page.submit(&self.step, submit, scope)?],
            FromPage::Resources(hosts) => {
                let resources = page.resources(&self.step, hosts)?;
                let now = clock::now();
                resources.into_iter().filter_map(|call| cache.request(call, now)).collect()
            }
        };

        let mut requests = Vec::with_capacity(calls.len());
        for call in &calls {
            let mut request = PreparedRequest::render(call, context, scope)?;
            request.has_page_referer = !has_header(&self.step, "referer");
            requests.push(PreparedCall::Http(request));
        }
        Ok(requests)
    }
}

/// An HTML response.
#[derive(Debug)]
pub struct Page {
    url: Url,
    /// Whether a redirect has led to another origin than the step chose.
    has_left_origin: bool,
    /// The HTML. An error is reported only if a later step uses the page.
    text: Result<String, PageError>,
    /// Charges the HTML to the worker's memory budget for as long as the page is kept.
    _memory: Reservation,
}

/// The HTML of a page is not available.
#[derive(Debug, thiserror::Error)]
enum PageError {
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("the worker has no memory left for it")]
    OutOfMemory,
    #[error("only its URL was kept")]
    NotKept,
}

impl Page {
    /// `None` if the response is not HTML.
    #[must_use]
    pub fn of(kept: &KeptResponse) -> Option<Self> {
        let url = url_of_html(kept)?;

        let mut text = whole_body(kept)
            .and_then(|body| Ok(kept.text_of(&body)?.text.into_owned()))
            .map_err(PageError::Body);
        let mut memory = kept.empty_like().reservation;
        if !memory.resize(text.as_ref().map_or(0, String::len)) {
            text = Err(PageError::OutOfMemory);
        }
        Some(Self { url, has_left_origin: kept.has_left_origin, text, _memory: memory })
    }

    /// Like [`Self::of`], for a page whose forms and resources are not needed.
    #[must_use]
    pub fn without_html(kept: &KeptResponse) -> Option<Self> {
        let url = url_of_html(kept)?;
        Some(Self {
            url,
            has_left_origin: kept.has_left_origin,
            text: Err(PageError::NotKept),
            _memory: Reservation::default(),
        })
    }

    /// Returns a copy of a request with this page as its `referer`, or `None` if the request is to
    /// be sent unchanged.
    #[must_use]
    pub fn add_referer(&self, call: &PreparedCall) -> Option<PreparedCall> {
        let PreparedCall::Http(request) = call else { return None };
        request.with_page_referer(&self.url).map(PreparedCall::Http)
    }

    fn parse(&self) -> Result<Document, EvalError> {
        let unreadable =
            |cause| EvalError(format!("cannot read the page {}: {cause}", self.url.path()));
        Document::parse(self.text.as_ref().map_err(unreadable)?)
    }

    /// The URL against which links are resolved: that of the `<base>` element, or the page's own.
    fn base_url(&self, base_href: Option<&str>) -> Url {
        base_href.and_then(|base| self.url.join(base).ok()).unwrap_or_else(|| self.url.clone())
    }

    /// Builds a request from this page to `target`, with the headers, query parameters, and options
    /// of a step, but without its body and content type.
    fn request(&self, mut call: HttpCall, mut target: Url, is_post: bool) -> HttpCall {
        call.body = Body::Empty;
        call.headers.retain(|(name, _)| !name.eq_ignore_ascii_case("content-type"));

        if let Some(referer) = page_referer(&self.url, &target) {
            add_default_header(&mut call, "referer", &referer);
        }
        if is_post {
            add_default_header(&mut call, "origin", &self.url.origin().ascii_serialization());
        }

        target.set_fragment(None);
        call.url = Template::literal(target.as_str());
        call.method = if is_post { "POST" } else { "GET" }.to_owned();
        call
    }

    /// The request that submits a form, filled in with the step's body.
    fn submit(
        &self,
        step: &HttpCall,
        submit: &Submit,
        scope: &mut dyn Scope,
    ) -> Result<HttpCall, EvalError> {
        let failed = |cause: &dyn std::fmt::Display| {
            EvalError(format!("cannot submit `{}` on {}: {cause}", submit.css, self.url.path()))
        };
        // The CSS selector names the form or one of its buttons. `fill_in` merges the form's
        // default values with those that the step sets, clears, or adds.
        let form = self.parse()?.form(&submit.css).map_err(|cause| failed(&cause))?;
        let parts = fill_in(&form, &step.body, submit, scope).map_err(|cause| failed(&cause))?;

        let mut target = match form.action.as_str() {
            "" => self.url.clone(),
            action => {
                self.base_url(form.base.as_deref()).join(action).map_err(|cause| failed(&cause))?
            }
        };
        if !form.is_post {
            // The fields of a GET form replace the query of its action.
            target.set_query(None);
        }
        let is_diverted = target.origin() != self.url.origin();
        let mut call =
            self.request(without_own_credentials(step, &target, is_diverted), target, form.is_post);
        // The HTML parser sets `is_multipart` only for POST forms.
        if form.is_multipart {
            call.body = Body::Multipart(parts);
            return Ok(call);
        }

        let pairs = parts.into_iter().map(|part| match part.content {
            PartContent::Text(text) => Ok((part.name, text)),
            PartContent::File(_) | PartContent::ChosenFile(_) => {
                Err(failed(&"the form is not multipart, and takes no files"))
            }
        });
        let pairs: Vec<(String, Template)> = pairs.collect::<Result<_, _>>()?;
        if form.is_post {
            call.body = Body::Form(pairs);
        } else {
            // The step's own query parameters follow the fields.
            call.query.splice(..0, pairs);
        }
        Ok(call)
    }

    /// Builds one request for each resource, such as an image, on the page's origin or on `hosts`.
    /// That list can also contain exclusions, which start with `!`.
    fn resources(&self, step: &HttpCall, hosts: &[String]) -> Result<Vec<HttpCall>, EvalError> {
        let document = self.parse()?;
        let base = self.base_url(document.base().as_deref());

        let mut urls: Vec<Url> = Vec::new();
        // Browsers skip invalid links too.
        for mut url in document.resources().filter_map(|link| base.join(link).ok()) {
            url.set_fragment(None);
            let is_included = url.origin() == self.url.origin() || is_on_hosts(&url, hosts);
            if is_included && !is_excluded(&url, hosts) && !urls.contains(&url) {
                urls.push(url);
            }
            if urls.len() > RESOURCES_MAX {
                return Err(EvalError(format!("the page has more than {RESOURCES_MAX} resources")));
            }
        }

        // The step has chosen its credentials for the URL of the page, before any redirect.
        let request = |url: Url| {
            let is_diverted = self.has_left_origin || url.origin() != self.url.origin();
            self.request(without_own_credentials(step, &url, is_diverted), url, false)
        };
        Ok(urls.into_iter().map(request).collect())
    }
}

/// The final URL of a response; `None` if the response is not HTML.
fn url_of_html(kept: &KeptResponse) -> Option<Url> {
    let is_html = kept.header("content-type")?.to_ascii_lowercase().contains("html");
    if !is_html || !kept.has_status_line() {
        return None;
    }
    Url::parse(&kept.url).ok()
}

/// Copies a step for a request to `target`, without those of its own credentials that may not go
/// there. Default credentials are checked later, like those of any request.
fn without_own_credentials(step: &HttpCall, target: &Url, is_diverted: bool) -> HttpCall {
    let mut call = step.clone();
    // A URL without an origin is reported when the request is rendered.
    let Ok(origin) = origin_of(target) else { return call };

    let provenance = Provenance::Step(step.private.as_deref());
    let destination = Destination { origin: &origin, is_diverted, trusted: &[] };
    let is_kept = |scope| scope == credential_scope::Scope::Test || may_send(scope, destination);

    call.headers.retain(|(name, _)| is_kept(provenance.scope_of_header(name)));
    call.auth.take_if(|_| !is_kept(provenance.scope_of_auth()));
    call
}

fn has_header(call: &HttpCall, name: &str) -> bool {
    call.headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))
}

/// Adds a header, unless the step sets it.
fn add_default_header(call: &mut HttpCall, name: &str, value: &str) {
    if !has_header(call, name) {
        call.headers.push((name.to_owned(), Template::literal(value)));
    }
}

/// Whether a URL is an HTTP or HTTPS URL on one of these hosts.
fn is_on_hosts(url: &Url, hosts: &[String]) -> bool {
    matches!(url.scheme(), "http" | "https")
        && url
            .host_str()
            .is_some_and(|host| hosts.iter().any(|listed| host.eq_ignore_ascii_case(listed)))
}

/// Returns whether an entry `!PATTERN` matches the URL or its path, with or without the query.
fn is_excluded(url: &Url, entries: &[String]) -> bool {
    entries.iter().filter_map(|entry| entry.strip_prefix('!')).any(|pattern| {
        [url.as_str(), &url[..Position::AfterPath], &url[Position::BeforePath..], url.path()]
            .into_iter()
            .any(|text| matches_pattern(pattern, text))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exclusion_matches_the_url_or_its_path() {
        let url = Url::parse("http://shop/ads/top.png?v=2").unwrap();

        for entry in ["!*/ads/*", "!/ads/*", "!*.png", "!http://shop/*.png", "!/*?v=2"] {
            assert!(is_excluded(&url, &[entry.to_owned()]), "{entry}");
        }
        for entry in ["shop", "!/top.png", "!*.css", "!http://cdn/*"] {
            assert!(!is_excluded(&url, &[entry.to_owned()]), "{entry}");
        }
    }
}
