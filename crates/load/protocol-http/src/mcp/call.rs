//! Reads the keys of an `mcp` step, and builds HTTP requests from them.

use std::rc::Rc;

use hyperscale_protocol::{Keys, PrepareError};
use serde_json::Value;
use url::Url;

use crate::credentials::Credentials;
use crate::http::request::{Address, PlainRequest, PreparedRequest};
use crate::identity::Identity;
use crate::mcp::message::{Message, TOOL_CALL};
use crate::mcp::revision::Revision;
use crate::request_error::RequestError;

/// Servers often redirect between `/mcp` and `/mcp/`.
const REDIRECTS: u32 = 5;
/// Headers that are sent unless the step overrides them.
const DEFAULT_HEADERS: [(&str, &str); 2] =
    [("content-type", "application/json"), ("accept", "application/json, text/event-stream")];

/// A validated step.
pub(crate) struct Call {
    pub(super) endpoint: Rc<Endpoint>,
    /// `None` if the step only closes.
    pub(super) message: Option<Message>,
    /// The revision that the step needs. Without one, it uses the newest that the server has.
    pub(super) revision: Option<Revision>,
    pub(super) allows_errors: bool,
    /// Whether the session ends after the step.
    pub(super) closes: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("use `tool` with `arguments`, `method` with `params`, or `close`")]
struct InvalidMcpAction;

impl Call {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let endpoint = Rc::new(Endpoint::read(keys)?);
        let message = read_message(keys)?;
        let revision = keys.text("revision").and_then(|name| Revision::named(&name));
        let revision = revision.or_else(|| Revision::required_by(&message.as_ref()?.method));

        // Building a request reveals an invalid URL or header before the step runs.
        endpoint.request("POST", String::new(), &[], None)?;

        Ok(Self {
            endpoint,
            message,
            revision,
            allows_errors: keys.flag_or_false("allow_errors"),
            closes: keys.flag_or_false("close"),
        })
    }
}

fn read_message(keys: &Keys<'_>) -> Result<Option<Message>, PrepareError> {
    // The name needs JSON quoting, whereas `arguments` and `params` are already JSON.
    let tool = keys.text("tool").map(Value::from);

    match (tool, keys.text("arguments"), keys.text("method"), keys.text("params")) {
        (Some(tool), arguments, None, None) => {
            let arguments = arguments.as_deref().unwrap_or("{}");
            Ok(Some(Message::new(
                TOOL_CALL,
                format!(r#"{{"name":{tool},"arguments":{arguments}}}"#),
            )))
        }
        (None, None, Some(method), params) => {
            Ok(Some(Message::new(&method, params.unwrap_or_else(|| "{}".to_owned()))))
        }
        (None, None, None, None) if keys.flag_or_false("close") => Ok(None),
        _ => Err(PrepareError::protocol(InvalidMcpAction)),
    }
}

/// The settings that all HTTP requests of a step share.
pub(super) struct Endpoint {
    pub(super) url: Url,
    pub(super) identity: Identity,
    /// The names are in lowercase.
    headers: Vec<(String, String)>,
    credentials: Credentials,
}

impl Endpoint {
    fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let url = keys.text("url").unwrap_or_default();
        let url = Url::parse(&url)
            .map_err(|cause| RequestError::InvalidUrl { url: url.into(), cause })?;

        let headers =
            keys.pairs("headers").map(|(name, value)| (name.to_lowercase(), value)).collect();
        let credentials = Credentials::from_keys(keys)?;
        Ok(Self { url, identity: Identity::of(keys), headers, credentials })
    }

    /// Builds an HTTP request with the step's headers and credentials. `session_headers` are those
    /// that the protocol prescribes, such as its revision. `oauth_token` is the VU's
    /// `authorization` value, which is sent only if the step uses OAuth.
    pub(super) fn request(
        &self,
        method: &str,
        body: String,
        session_headers: &[(String, String)],
        oauth_token: Option<&str>,
    ) -> Result<PreparedRequest, PrepareError> {
        let mut headers = Vec::new();
        for (name, value) in DEFAULT_HEADERS {
            if self.headers.iter().all(|(given, _)| given != name) {
                headers.push((name.to_owned(), value.to_owned()));
            }
        }
        headers.extend(self.headers.iter().chain(session_headers).cloned());

        // Credentials come last, because an AWS signature covers the rest of the request.
        let mut url = self.url.clone();
        self.credentials.authorize(method, &mut url, body.as_bytes(), &mut headers, oauth_token)?;

        let plain = PlainRequest {
            method,
            headers,
            body: body.into_bytes(),
            // This option and the two for cookies are only for scripts.
            url_auth: crate::http::auth::UrlAuth::Basic,
            replaced_cookies: Vec::new(),
            imitates_go: false,
        };
        let mut request = PreparedRequest::plain(&Address::parse(url.as_str())?, plain)?;
        request.redirects = REDIRECTS;
        Ok(request)
    }
}
