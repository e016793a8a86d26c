//! Sends each message as the body of an HTTP/1.1 request.

use std::sync::Arc;

use base64::Engine as _;
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use hyper::{Method, Request, Response};
use hyperscale_net::Dialer;
use hyperscale_net::control::{self, ReusableConnection};
use url::{Position, Url};

use crate::delivery::aws::Signer;
use crate::delivery::endpoint::{
    AUTHORIZATION_VARIABLE, EndpointError, origin, percent_decode, take_headers,
};
use crate::delivery::failure::Failure;
use crate::delivery::idle::IdleSlot;
use crate::delivery::response::ResponseRules;

/// Elasticsearch responds with a few hundred bytes per row.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The names and values of the headers that a format needs, such as its content type.
type FormatHeaders = [(&'static str, &'static str)];

/// The parts of a request that are the same for all messages.
#[derive(Clone)]
pub(crate) struct HttpEndpoint {
    pub(crate) method: Method,
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
    pub(crate) rules: ResponseRules,
    pub(crate) signer: Option<Arc<Signer>>,
}

impl HttpEndpoint {
    /// Posts to a URL that the user gave as the destination of a live output.
    ///
    /// A `header.NAME` parameter overrides [`AUTHORIZATION_VARIABLE`], which overrides a password
    /// in the URL.
    pub(crate) fn for_destination(
        mut url: Url,
        format_headers: &FormatHeaders,
    ) -> Result<Self, EndpointError> {
        let url_headers = take_headers(&mut url)?;
        let mut endpoint = Self::new(url, format_headers)?;

        if let Some(authorization) = std::env::var_os(AUTHORIZATION_VARIABLE) {
            endpoint.set_authorization(authorization.as_encoded_bytes())?;
        }
        endpoint.headers.extend(url_headers);
        Ok(endpoint)
    }

    /// Posts to a URL, with no other credentials than the user and password in that URL.
    pub(crate) fn new(url: Url, format_headers: &FormatHeaders) -> Result<Self, EndpointError> {
        let user = percent_decode(url.username());
        let password = percent_decode(url.password().unwrap_or_default());

        let mut headers = HeaderMap::new();
        for (name, value) in format_headers {
            headers.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        let agent = concat!("hyperscale/", env!("CARGO_PKG_VERSION"));
        headers.insert(USER_AGENT, HeaderValue::from_static(agent));

        let mut endpoint = Self {
            method: Method::POST,
            url,
            headers,
            rules: ResponseRules::Generic,
            signer: None,
        };
        if !user.is_empty() {
            endpoint.set_authorization(basic_authorization(&user, &password).as_bytes())?;
        }
        Ok(endpoint)
    }

    fn set_authorization(&mut self, value: &[u8]) -> Result<(), EndpointError> {
        let value = HeaderValue::from_bytes(value).map_err(EndpointError::InvalidAuthorization)?;
        self.headers.insert(AUTHORIZATION, value);
        Ok(())
    }

    /// Sends a message on the connection in `slot`, or on a new connection if that has closed.
    pub(super) async fn send(
        &self,
        dialer: &Dialer,
        slot: &mut IdleSlot<ReusableConnection>,
        message: &[u8],
    ) -> Result<(), Failure> {
        // The connection's task needs a turn to notice that the server has closed it.
        tokio::task::yield_now().await;

        if let Some(mut connection) = slot.take()
            && connection.is_ready().await
        {
            let request = self.request(message)?;
            slot.is_reused = true;
            match connection.send(request).await {
                Ok(response) => return self.read_response(response, connection, slot).await,
                // The connection closed before any of the request was written.
                Err(error) if error.is_canceled() => slot.is_reused = false,
                Err(error) => return Err(Failure::transient(error)),
            }
        }

        let request = self.request(message)?;
        let (stream, _) = dialer.dial(&origin(&self.url), &[b"http/1.1"]).await?;
        let mut connection = ReusableConnection::open(stream).await.map_err(Failure::transient)?;
        let response = connection.send(request).await.map_err(Failure::transient)?;
        self.read_response(response, connection, slot).await
    }

    fn request(&self, message: &[u8]) -> Result<Request<Bytes>, Failure> {
        let mut headers = self.headers.clone();
        if let Some(signer) = &self.signer {
            signer.sign(&self.method, &self.url, &mut headers, message)?;
        }

        let mut request = Request::builder()
            .method(&self.method)
            .uri(&self.url[Position::BeforePath..Position::AfterQuery])
            .header(HOST, &self.url[Position::BeforeHost..Position::AfterPort])
            .body(Bytes::copy_from_slice(message))
            .map_err(Failure::permanent)?;
        request.headers_mut().extend(headers);
        Ok(request)
    }

    async fn read_response(
        &self,
        response: Response<Incoming>,
        connection: ReusableConnection,
        slot: &mut IdleSlot<ReusableConnection>,
    ) -> Result<(), Failure> {
        let (head, body) = response.into_parts();
        let body = control::read(body, RESPONSE_BYTES_MAX).await;

        // After an error status, the server may not have read the whole request. A new connection
        // also lets a load balancer choose another server.
        if head.status.is_success() && body.is_ok() {
            slot.put(connection);
        }

        // If the body cannot be read, the status alone decides.
        self.rules.classify(head.status, &head.headers, &body.unwrap_or_default())
    }
}

/// Returns the `authorization` value for HTTP basic authentication.
pub(crate) fn basic_authorization(user: &str, password: &str) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"));
    format!("Basic {encoded}")
}
