//! Builds a HAR recording from Chrome DevTools Protocol messages.
//!
//! The `Fetch` domain holds each response until its body has been read; with `Network`, the browser
//! may drop a body when the next page loads. `Fetch` hides `set-cookie`, so that header is
//! reconstructed from the changes to the browser's cookies at each response.

mod archive;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use self::archive::header;

/// The browser has rejected a command without which nothing can be recorded.
#[derive(Debug, thiserror::Error)]
#[error("{browser_message}")]
pub struct BrowserSetupError {
    browser_message: String,
}

/// The state of one recording. It does no I/O: the caller passes the browser's messages to
/// [`Self::on_message`], and sends the resulting [`Self::commands`].
#[derive(Debug)]
pub struct Recorder {
    /// The start URL, until the first page navigates to it.
    url: Option<String>,
    /// The target IDs of the open tabs.
    pages: Vec<Value>,
    /// The entries of the HAR file. Everything named `entry` is an index into this list.
    entries: Vec<Value>,
    /// The requests that have no response yet, by the browser's request ID.
    open: BTreeMap<String, OpenRequest>,
    /// Cookies already attributed to a response or a script, as `name=value`.
    cookies: BTreeSet<String>,
    /// The commands that await their results, by command ID.
    pending: BTreeMap<u64, Pending>,
    next_id: u64,
    commands: Vec<Value>,
}

#[derive(Debug)]
struct OpenRequest {
    entry: usize,
    started_ms: i64,
}

/// The result that a command waits for.
#[derive(Debug)]
enum Pending {
    /// The body of a response, which stays paused until then.
    Body { entry: usize, request_id: String },
    /// The browser's cookies after a response.
    Cookies { entry: usize },
    /// A DevTools session, through which the first page can be controlled.
    Session,
    /// Only a confirmation. An error aborts the recording.
    Setup,
    /// The result is ignored, even an error, because the page may have closed.
    Nothing,
}

impl Recorder {
    /// Begins a recording at `url`.
    #[must_use]
    pub fn new(url: &str) -> Self {
        let mut recorder = Self {
            url: Some(url.to_owned()),
            pages: Vec::new(),
            entries: Vec::new(),
            open: BTreeMap::new(),
            cookies: BTreeSet::new(),
            pending: BTreeMap::new(),
            next_id: 1,
            commands: Vec::new(),
        };

        let patterns = ["Request", "Response"].map(|stage| json!({ "requestStage": stage }));
        recorder.send("Fetch.enable", &json!({ "patterns": patterns }), Pending::Setup);
        recorder.send("Target.setDiscoverTargets", &json!({ "discover": true }), Pending::Setup);
        recorder
    }

    fn send(&mut self, method: &str, params: &Value, pending: Pending) {
        self.commands.push(json!({ "id": self.next_id, "method": method, "params": params }));
        self.pending.insert(self.next_id, pending);
        self.next_id += 1;
    }

    /// Takes the commands that are queued for the browser.
    pub fn commands(&mut self) -> Vec<Value> {
        std::mem::take(&mut self.commands)
    }

    /// Asks the browser to exit.
    pub fn close(&mut self) {
        self.send("Browser.close", &json!({}), Pending::Nothing);
    }

    /// Whether navigation to the start URL has been requested.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.url.is_none()
    }

    /// Handles a message from the browser. `now` is Unix time in milliseconds.
    ///
    /// # Errors
    ///
    /// Returns the browser's error if a setup command fails.
    pub fn on_message(&mut self, now: i64, message: &Value) -> Result<(), BrowserSetupError> {
        let params = &message["params"];
        match message["method"].as_str() {
            Some("Fetch.requestPaused") => self.on_paused(now, params),
            Some("Target.targetCreated") if params["targetInfo"]["type"] == "page" => {
                let page = &params["targetInfo"]["targetId"];
                if self.pages.is_empty() {
                    let params = json!({ "targetId": page, "flatten": true });
                    self.send("Target.attachToTarget", &params, Pending::Session);
                }
                self.pages.push(page.clone());
            }
            Some("Target.targetDestroyed") if self.pages.contains(&params["targetId"]) => {
                self.pages.retain(|page| *page != params["targetId"]);
                // On macOS, a browser outlives its windows.
                if self.pages.is_empty() {
                    self.close();
                }
            }
            Some(_) => {}
            None => return self.on_command_result(message),
        }
        Ok(())
    }

    /// Handles the browser's reply to one of our commands.
    fn on_command_result(&mut self, message: &Value) -> Result<(), BrowserSetupError> {
        let Some(pending) = message["id"].as_u64().and_then(|id| self.pending.remove(&id)) else {
            return Ok(());
        };
        let result = &message["result"];
        let error = message["error"]["message"].as_str();

        if let Some(error) = error
            && matches!(pending, Pending::Setup | Pending::Session)
        {
            return Err(BrowserSetupError { browser_message: error.to_owned() });
        }

        match pending {
            Pending::Session => self.open_start_url(&result["sessionId"]),
            Pending::Body { entry, request_id } => {
                archive::set_body(&mut self.entries[entry]["response"]["content"], result);
                self.resume_request(&request_id);
            }
            // After an error, the list is missing, and a later response can get the new cookies.
            Pending::Cookies { entry } => self.add_set_cookie_headers(entry, &result["cookies"]),
            Pending::Setup | Pending::Nothing => {}
        }
        Ok(())
    }

    fn open_start_url(&mut self, session_id: &Value) {
        let Some(url) = self.url.take() else { return };

        // A blank page leaves the focus in the address bar, where a password would become a search.
        self.send_to_page(session_id, "Page.bringToFront", &json!({}));
        self.send_to_page(session_id, "Page.navigate", &json!({ "url": url }));
    }

    fn send_to_page(&mut self, session_id: &Value, method: &str, params: &Value) {
        self.send(method, params, Pending::Nothing);
        if let Some(command) = self.commands.last_mut() {
            command["sessionId"] = session_id.clone();
        }
    }

    /// Attributes the new cookies of the request's host to its response. `cookies` lists all
    /// cookies that the browser has after that response.
    fn add_set_cookie_headers(&mut self, entry: usize, cookies: &Value) {
        let request = &self.entries[entry]["request"];
        let url = request["url"].as_str().and_then(|url| url::Url::parse(url).ok());
        let host = url.as_ref().and_then(url::Url::host_str).unwrap_or_default();
        let sent_cookies = header(&request["headers"], "cookie").to_owned();

        for cookie in cookies.as_array().into_iter().flatten() {
            let [name, value, domain] =
                ["name", "value", "domain"].map(|key| cookie[key].as_str().unwrap_or_default());
            if !is_in_domain(host, domain) {
                continue;
            }

            let pair = format!("{name}={value}");
            let is_new = self.cookies.insert(pair.clone());
            // A new cookie that the request already had comes from a script, unless scripts have
            // no access to it.
            let is_from_script =
                cookie["httpOnly"] != true && sent_cookies.split("; ").any(|sent| sent == pair);
            if is_new
                && !is_from_script
                && let Some(headers) = self.entries[entry]["response"]["headers"].as_array_mut()
            {
                // The import needs no attributes. It leaves cookies with this name to the test's
                // cookie jar, and looks for the value in later requests.
                headers.push(json!({ "name": "set-cookie", "value": pair }));
            }
        }
    }

    /// Handles a request that the browser has paused. That happens twice: before the request is
    /// sent, and when it gets a response or fails.
    fn on_paused(&mut self, now: i64, event: &Value) {
        let request_id = event["requestId"].as_str().unwrap_or_default();
        let status = event["responseStatusCode"].as_u64();
        let is_unsent = status.is_none() && event["responseErrorReason"].is_null();

        if is_unsent {
            self.record_request(now, request_id, event);
        } else if let Some(OpenRequest { entry, started_ms }) = self.open.remove(request_id)
            && let Some(status) = status
        {
            let headers = &event["responseHeaders"];
            archive::set_response(&mut self.entries[entry], event, now - started_ms);
            self.send("Storage.getCookies", &json!({}), Pending::Cookies { entry });

            if needs_body(status, header(headers, "content-type")) {
                // The request resumes when the body has arrived.
                let pending = Pending::Body { entry, request_id: request_id.to_owned() };
                self.send("Fetch.getResponseBody", &json!({ "requestId": request_id }), pending);
                return;
            }
        }
        self.resume_request(request_id);
    }

    fn record_request(&mut self, now: i64, request_id: &str, event: &Value) {
        // Requests before the start URL are the browser's own.
        if !self.has_begun() {
            return;
        }

        let request = OpenRequest { entry: self.entries.len(), started_ms: now };
        self.open.insert(request_id.to_owned(), request);
        self.entries.push(archive::new_entry(now, event));
    }

    fn resume_request(&mut self, request_id: &str) {
        self.send("Fetch.continueRequest", &json!({ "requestId": request_id }), Pending::Nothing);
    }

    /// Serializes the recording as HAR.
    #[must_use]
    pub fn into_har(self) -> Vec<u8> {
        archive::serialize(self.entries)
    }
}

/// Whether a host is a cookie's domain, or one of its subdomains.
fn is_in_domain(host: &str, domain: &str) -> bool {
    format!(".{host}").ends_with(&format!(".{}", domain.trim_start_matches('.')))
}

/// Whether a response has a body from which a test could capture values.
fn needs_body(status: u64, content_type: &str) -> bool {
    let is_text =
        ["html", "json", "xml", "text/plain"].iter().any(|word| content_type.contains(word));
    // A stream may never end, and the page would wait for it all that time.
    let is_stream = ["ndjson", "stream"].iter().any(|word| content_type.contains(word));
    is_text && !is_stream && !(300..400).contains(&status)
}
