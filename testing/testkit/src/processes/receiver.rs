//! An HTTP server that records each request with its headers and its body.

use std::collections::BTreeMap;

use hyperscale_mock_server::{MockServer, Request, Response};

#[derive(Debug, Clone)]
pub struct Received {
    /// Method and target.
    pub line: String,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl From<&Request> for Received {
    fn from(request: &Request) -> Self {
        Self {
            line: format!("{} {}", request.method, request.target),
            headers: request.text_headers().collect(),
            body: request.body.clone(),
        }
    }
}

pub struct Receiver {
    pub address: String,
    server: MockServer,
}

impl Receiver {
    /// Responds as the target of the golden files did.
    pub fn start() -> Self {
        Self::with(|request| {
            let status = if request.line == "GET /missing" { 404 } else { 200 };
            http_response(&format!("{status} X\r\nset-cookie: session=1"), r#"{"id":7}"#)
        })
    }

    /// Writes what `respond` returns. If that is empty, it closes the connection instead.
    pub fn with(respond: impl Fn(&Received) -> String + Send + Sync + 'static) -> Self {
        let server = MockServer::http(move |request| {
            let response = respond(&request.into());
            if response.is_empty() { Response::close() } else { Response::raw(response) }
        });
        Self { address: server.address().to_string(), server }
    }

    pub fn received(&self) -> Vec<Received> {
        self.server.requests().iter().map(|request| request.as_ref().into()).collect()
    }

    /// The number of requests whose method and target begin with `prefix`.
    pub fn count(&self, prefix: &str) -> usize {
        self.received().iter().filter(|request| request.line.starts_with(prefix)).count()
    }
}

/// `head` is a status with its reason, which headers may follow.
pub fn http_response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}
