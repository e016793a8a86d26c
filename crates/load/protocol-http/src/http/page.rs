//! The last page of a VU, and the requests that a browser derives from it: forms and resources.

use hyperscale_expr::{Document, EvalError, FieldValue, Form, Scope};
use hyperscale_metrics::matches_pattern;
use hyperscale_net::clock;
use hyperscale_plan::Call;
use hyperscale_plan::expr::{Expr, Template, Var};
use hyperscale_protocol::{Context, KeptResponse, Reservation, whole_body};
use url::{Position, Url};

use crate::http::cache::Cache;
use crate::http::call::{Body, FromPage, HttpCall, Part, PartContent, Submit};
use crate::http::render::each_rendered;
use crate::ready::Ready;

/// Maximum number of resources per page.
const RESOURCES_MAX: usize = 1_000;

/// A step that takes its requests from the last page.
#[derive(Debug)]
pub struct PageCall {
    step: Box<HttpCall>,
    wanted: FromPage,
}

impl PageCall {
    /// `None` if the call does not refer to the last page.
    #[must_use]
    pub fn of(call: &Call) -> Option<Self> {
        // A malformed call is refused when it is planned.
        let mut step = Box::new(HttpCall::read(call).ok()??);
        Some(Self { wanted: step.page.take()?, step })
    }

    /// Whether it loads resources. Otherwise it submits a form.
    #[must_use]
    pub const fn is_for_resources(&self) -> bool {
        matches!(self.wanted, FromPage::Resources(_))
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
    ) -> Result<Vec<Ready>, EvalError> {
        let calls = match &self.wanted {
            FromPage::Form(submit) => vec![page.submit(&self.step, submit, scope)?],
            FromPage::Resources(hosts) => {
                let (all, now) = (page.resources(&self.step, hosts)?, clock::now());
                all.into_iter().filter_map(|call| cache.request(call, now)).collect()
            }
        };
        calls.iter().map(|call| Ready::of_http(call, context, scope)).collect()
    }
}

/// An HTML response.
#[derive(Debug)]
pub struct Page {
    url: Url,
    /// Its HTML, or the reason why that could not be kept.
    text: Result<String, String>,
    _memory: Reservation,
}

fn has_secret(template: &Template) -> bool {
    fn within(expr: &Expr) -> bool {
        matches!(expr, Expr::Var(Var::Secret(_))) || expr.children().into_iter().any(within)
    }
    template.placeholders().any(within)
}

/// Browsers send every line break of a form as CRLF.
fn with_crlf(text: &str) -> Template {
    Template::literal(&text.replace("\r\n", "\n").replace('\r', "\n").replace('\n', "\r\n"))
}

fn text_part(name: &str, text: &str) -> Part {
    let content = PartContent::Text(with_crlf(text));
    Part { name: name.to_owned(), file_name: None, content_type: None, content }
}

impl Page {
    /// `None` if the response is not HTML.
    #[must_use]
    pub fn of(kept: &KeptResponse) -> Option<Self> {
        kept.header("content-type").filter(|kind| kind.to_ascii_lowercase().contains("html"))?;
        let url = Url::parse(&kept.url).ok().filter(|_| kept.has_status_line())?;
        let text = whole_body(kept);
        let mut text = text
            .and_then(|body| Ok(kept.text_of(&body)?.text.into_owned()))
            .map_err(|error| error.to_string());
        let mut memory = kept.another().loan;
        if !memory.resize(text.as_ref().map_or(0, String::len)) {
            text = Err("the worker has no memory left for it".to_owned());
        }
        Some(Self { url, text, _memory: memory })
    }

    fn parse(&self) -> Result<Document, EvalError> {
        let unread = |why| EvalError(format!("cannot read the page {}: {why}", self.url.path()));
        Document::parse(self.text.as_ref().map_err(unread)?)
    }

    fn base(&self, written: Option<&str>) -> Url {
        written.and_then(|base| self.url.join(base).ok()).unwrap_or_else(|| self.url.clone())
    }

    /// A step's request from this page to a URL. Another origin gets no credentials and no secrets.
    fn request(&self, step: &HttpCall, mut to: Url, is_post: bool) -> HttpCall {
        let mut call = HttpCall { body: Body::Empty, ..step.clone() };
        let is_same = to.origin() == self.url.origin();
        if !is_same {
            call.auth = None;
        }
        call.headers.retain(|(name, value)| {
            let name = name.to_ascii_lowercase();
            let is_private =
                has_secret(value) || ["authorization", "cookie", "host"].contains(&&*name);
            name != "content-type" && (is_same || !is_private)
        });
        let origin = self.url.origin().ascii_serialization();
        let is_downgrade = self.url.scheme() == "https" && to.scheme() != "https";
        let referer = match is_same {
            true => self.url[..url::Position::AfterQuery].to_owned(),
            false => format!("{origin}/"),
        };
        let own = [
            (!is_downgrade).then_some(("referer", referer)),
            is_post.then_some(("origin", origin)),
        ];
        for (name, value) in own.into_iter().flatten() {
            if !call.headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
                call.headers.push((name.to_owned(), Template::literal(&value)));
            }
        }
        to.set_fragment(None);
        call.url = Template::literal(to.as_str());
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
        let failed = |why: &dyn std::fmt::Display| {
            EvalError(format!("cannot submit `{}` on {}: {why}", submit.css, self.url.path()))
        };
        let form = self.parse()?.form(&submit.css).map_err(|why| failed(&why))?;
        let parts = filled(&form, &step.body, submit, scope).map_err(|why| failed(&why))?;
        let mut to = match form.action.as_str() {
            "" => self.url.clone(),
            action => self.base(form.base.as_deref()).join(action).map_err(|why| failed(&why))?,
        };
        if !form.is_post {
            to.set_query(None);
        }
        let mut call = self.request(step, to, form.is_post);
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
            call.query.splice(..0, pairs);
        }
        Ok(call)
    }

    /// The requests for its resources on its own origin and on these hosts, each once.
    fn resources(&self, step: &HttpCall, hosts: &[String]) -> Result<Vec<HttpCall>, EvalError> {
        let document = self.parse()?;
        let base = self.base(document.base().as_deref());
        let is_named = |url: &Url| {
            let is_http = ["http", "https"].contains(&url.scheme());
            is_http
                && hosts
                    .iter()
                    .any(|host| url.host_str().is_some_and(|it| it.eq_ignore_ascii_case(host)))
        };
        let mut urls: Vec<Url> = Vec::new();
        // Browsers skip invalid links too.
        for mut url in document.resources().filter_map(|link| base.join(link).ok()) {
            url.set_fragment(None);
            let is_included = url.origin() == self.url.origin() || is_named(&url);
            if is_included && !is_excluded(&url, hosts) && !urls.contains(&url) {
                urls.push(url);
            }
            if urls.len() > RESOURCES_MAX {
                return Err(EvalError(format!("the page has more than {RESOURCES_MAX} resources")));
            }
        }
        Ok(urls.into_iter().map(|url| self.request(step, url, false)).collect())
    }
}

/// Returns whether an entry `!PATTERN` matches the URL or its path, with or without the query.
fn is_excluded(url: &Url, entries: &[String]) -> bool {
    entries.iter().filter_map(|entry| entry.strip_prefix('!')).any(|pattern| {
        [url.as_str(), &url[..Position::AfterPath], &url[Position::BeforePath..], url.path()]
            .into_iter()
            .any(|text| matches_pattern(pattern, text))
    })
}

/// The fields of a form, with the given values in place of its own.
fn filled(
    form: &Form,
    body: &Body,
    submit: &Submit,
    scope: &mut dyn Scope,
) -> Result<Vec<Part>, EvalError> {
    let mut texts = |fields: &[(String, Template)]| -> Result<Vec<Part>, EvalError> {
        let mut parts = Vec::new();
        for (name, value) in fields {
            each_rendered(value, scope, |text| parts.push(text_part(name, text)))?;
        }
        Ok(parts)
    };
    let given = match body {
        Body::Form(fields) => texts(fields)?,
        Body::Multipart(parts) => parts.clone(),
        _ => Vec::new(),
    };
    // An empty list of `each` gives no part, and clears its field.
    let written = if let Body::Form(fields) = body { &fields[..] } else { &[] };
    let written = || written.iter().map(|(name, _)| name);
    let named = || given.iter().map(|part| &part.name).chain(written()).chain(&submit.cleared);
    if let Some(unknown) = named().find(|name| form.fields.iter().all(|(known, _)| known != *name))
    {
        let mut known: Vec<&str> = form.fields.iter().map(|(name, _)| name.as_str()).collect();
        known.dedup();
        let known = hyperscale_plan::units::shorten(&known.join(", ")).to_string();
        return Err(EvalError(format!("the form has no field `{unknown}`, only {known}")));
    }
    let mut parts: Vec<Part> = Vec::new();
    let is_visible = |name| {
        form.fields.iter().any(|(known, it)| known == name && !matches!(it, FieldValue::Hidden(_)))
    };
    let mut filled = std::collections::BTreeSet::new();
    for (name, value) in &form.fields {
        match value {
            FieldValue::Hidden(text) if named().any(|it| it == name) && is_visible(name) => {
                parts.extend(Some(text_part(name, text)).filter(|part| !given.contains(part)));
            }
            _ if named().any(|it| it == name) => {
                if filled.insert(name) {
                    parts.extend(given.iter().filter(|part| part.name == *name).cloned());
                }
            }
            FieldValue::Text(text) | FieldValue::Hidden(text) => parts.push(text_part(name, text)),
            FieldValue::NoFile => parts.push(Part {
                file_name: Some(Template::default()),
                content_type: Some(Template::literal("application/octet-stream")),
                ..text_part(name, "")
            }),
            FieldValue::Unset => {}
        }
    }
    parts.extend(texts(&submit.added)?);
    Ok(parts)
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
