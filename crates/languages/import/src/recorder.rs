//! Builds a HAR recording from Chrome DevTools Protocol messages.
//!
//! The `Fetch` domain holds each response until its body has been read; with `Network`, the browser
//! may drop a body when the next page loads. `Fetch` hides `set-cookie`, so that header is
//! reconstructed from the changes to the browser's cookies at each response.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::calendar;
use serde_json::{Value, json};

/// The purpose of a command that awaits its response.
#[derive(Debug)]
enum Pending {
    /// The response body of an entry, whose request is paused.
    Body(usize, Value),
    /// The cookies after the response of an entry.
    Cookies(usize),
    /// A session for the first page.
    Session,
    /// An error aborts the recording.
    Setup,
    /// The response is ignored: the page may have closed.
    Nothing,
}

/// The state of one recording. It does no IO.
#[derive(Debug)]
pub struct Recorder {
    /// The start URL, until the first page navigates to it.
    url: Option<String>,
    pages: Vec<Value>,
    entries: Vec<Value>,
    /// The entry and the start of each request that has no response yet.
    open: BTreeMap<String, (usize, i64)>,
    /// Cookies already attributed to a response or a script, as `name=value`.
    cookies: BTreeSet<String>,
    pending: BTreeMap<u64, Pending>,
    next_id: u64,
    commands: Vec<Value>,
}

fn header<'a>(headers: &'a Value, name: &str) -> &'a str {
    let is_named =
        |it: &&Value| it["name"].as_str().is_some_and(|it| it.eq_ignore_ascii_case(name));
    let found = headers.as_array().and_then(|all| all.iter().find(is_named));
    found.and_then(|it| it["value"].as_str()).unwrap_or_default()
}

fn request_of(request: &Value) -> Value {
    let headers = request["headers"].as_object().into_iter().flatten();
    let headers: Value =
        headers.map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let parts = request["postDataEntries"].as_array().into_iter().flatten();
    let parts = parts.filter_map(|part| STANDARD.decode(part["bytes"].as_str()?).ok());
    let mut data = match String::from_utf8(parts.flatten().collect()) {
        Ok(text) => json!({ "text": text }),
        Err(bytes) => json!({ "text": STANDARD.encode(bytes.as_bytes()), "encoding": "base64" }),
    };
    data["mimeType"] = header(&headers, "content-type").into();
    let mut entry =
        json!({ "method": request["method"], "url": request["url"], "headers": headers });
    if request["hasPostData"] == true {
        entry["postData"] = data;
        // The import detects a missing body by this header.
        if let Some(headers) = entry["headers"].as_array_mut() {
            headers.push(json!({ "name": "content-length", "value": "unknown" }));
        }
    }
    entry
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
    pub fn on_message(&mut self, now: i64, message: &Value) -> Result<(), String> {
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
            None => return self.on_response(message),
        }
        Ok(())
    }

    fn on_response(&mut self, message: &Value) -> Result<(), String> {
        let pending = message["id"].as_u64().and_then(|id| self.pending.remove(&id));
        let (result, error) = (&message["result"], message["error"]["message"].as_str());
        match (pending, error) {
            (Some(Pending::Setup | Pending::Session), Some(error)) => return Err(error.to_owned()),
            (Some(Pending::Session), None) => {
                let Some(url) = self.url.take() else { return Ok(()) };
                // A blank page leaves the focus in the address bar, where a password would become a
                // search.
                for (method, params) in
                    [("Page.bringToFront", json!({})), ("Page.navigate", json!({ "url": url }))]
                {
                    self.send(method, &params, Pending::Nothing);
                    if let Some(command) = self.commands.last_mut() {
                        command["sessionId"] = result["sessionId"].clone();
                    }
                }
            }
            (Some(Pending::Body(at, request)), _) => {
                let encoding = if result["base64Encoded"] == true { "base64" } else { "" };
                // With a size and no text, the import says that the body is missing.
                let size = u8::from(error.is_some());
                let content = json!({ "text": result["body"], "encoding": encoding, "size": size });
                self.entries[at]["response"]["content"] = content;
                self.send("Fetch.continueRequest", &request, Pending::Nothing);
            }
            // Without them, the import lists the cookies as older than the recording.
            (Some(Pending::Cookies(at)), _) => self.on_cookies(at, &result["cookies"]),
            (Some(Pending::Setup | Pending::Nothing) | None, _) => {}
        }
        Ok(())
    }

    /// Attributes new cookies of the host to the response, except those that a script had set
    /// before the request.
    fn on_cookies(&mut self, at: usize, cookies: &Value) {
        let request = &self.entries[at]["request"];
        let url = request["url"].as_str().and_then(|url| url::Url::parse(url).ok());
        let host = format!(".{}", url.as_ref().and_then(url::Url::host_str).unwrap_or_default());
        let sent = header(&request["headers"], "cookie").to_owned();
        for cookie in cookies.as_array().into_iter().flatten() {
            let [name, value, domain] =
                ["name", "value", "domain"].map(|key| cookie[key].as_str().unwrap_or_default());
            let pair = format!("{name}={value}");
            let is_of_script = cookie["httpOnly"] != true && sent.split("; ").any(|it| it == pair);
            if host.ends_with(&format!(".{}", domain.trim_start_matches('.')))
                && self.cookies.insert(pair.clone())
                && !is_of_script
                && let Some(headers) = self.entries[at]["response"]["headers"].as_array_mut()
            {
                headers.push(json!({ "name": "set-cookie", "value": pair }));
            }
        }
    }

    fn on_paused(&mut self, now: i64, paused: &Value) {
        let id = paused["requestId"].as_str().unwrap_or_default();
        let (request, status) = (json!({ "requestId": id }), paused["responseStatusCode"].as_u64());
        let kind = paused["resourceType"].as_str().unwrap_or_default().to_lowercase();
        if status.is_none() && paused["responseErrorReason"].is_null() {
            if self.has_begun() {
                self.open.insert(id.to_owned(), (self.entries.len(), now));
                self.entries.push(json!({
                    "startedDateTime": calendar::format(now, "%FT%T.%LZ"),
                    "_resourceType": kind,
                    "request": request_of(&paused["request"]),
                }));
            }
        } else if let (Some((at, started)), Some(status)) = (self.open.remove(id), status) {
            let headers = &paused["responseHeaders"];
            self.entries[at]["time"] = (now - started).into();
            self.entries[at]["response"] = json!({ "status": status, "headers": headers });
            self.send("Storage.getCookies", &json!({}), Pending::Cookies(at));
            let media = header(headers, "content-type");
            // A stream would never end.
            let is_text = ["html", "json", "xml", "text/plain"].iter().any(|it| media.contains(it))
                && !["ndjson", "stream"].iter().any(|it| media.contains(it));
            if is_text && !(300..400).contains(&status) {
                return self.send(
                    "Fetch.getResponseBody",
                    &request.clone(),
                    Pending::Body(at, request),
                );
            }
        }
        self.send("Fetch.continueRequest", &request, Pending::Nothing);
    }

    /// Serializes the recording as HAR.
    #[must_use]
    pub fn into_har(self) -> Vec<u8> {
        let log = Value::from_iter([("entries", Value::Array(self.entries))]);
        Value::from_iter([("log", log)]).to_string().into_bytes()
    }
}
