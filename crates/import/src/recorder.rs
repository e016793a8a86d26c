//! Makes a HAR recording of the messages of a browser's DevTools protocol.
//!
//! The domain `Fetch` holds each response until its body was read. With `Network`, the browser may
//! drop a body when the next page loads. `Fetch` hides `set-cookie`, so that follows from how the browser's
//! cookies have changed at each response.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::calendar;
use serde_json::{Value, json};

/// What a command was sent for.
#[derive(Debug)]
enum Asked {
    /// The body of an entry, whose request waits.
    Body(usize, Value),
    /// The cookies after the response of an entry.
    Cookies(usize),
    /// A session for the first page.
    Session,
    /// The recording depends on it.
    Setup,
    /// Its page may be gone by now.
    Nothing,
}

/// The state of one recording. It does no IO.
#[derive(Debug)]
pub struct Recorder {
    /// Until the first page is sent there.
    url: Option<String>,
    pages: Vec<Value>,
    entries: Vec<Value>,
    /// The entry and the start of each request that has no response yet.
    open: BTreeMap<String, (usize, i64)>,
    /// The cookies whose origin is known, as `name=value`.
    cookies: BTreeSet<String>,
    asked: BTreeMap<u64, Asked>,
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
        // The import tells of a body that is missing by this header.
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
            asked: BTreeMap::new(),
            next_id: 1,
            commands: Vec::new(),
        };
        let patterns = ["Request", "Response"].map(|stage| json!({ "requestStage": stage }));
        recorder.ask("Fetch.enable", &json!({ "patterns": patterns }), Asked::Setup);
        recorder.ask("Target.setDiscoverTargets", &json!({ "discover": true }), Asked::Setup);
        recorder
    }

    fn ask(&mut self, method: &str, params: &Value, asked: Asked) {
        self.commands.push(json!({ "id": self.next_id, "method": method, "params": params }));
        self.asked.insert(self.next_id, asked);
        self.next_id += 1;
    }

    /// The commands to send to the browser now.
    pub fn commands(&mut self) -> Vec<Value> {
        std::mem::take(&mut self.commands)
    }

    /// Asks the browser to end.
    pub fn close(&mut self) {
        self.ask("Browser.close", &json!({}), Asked::Nothing);
    }

    /// Whether the browser has got as far as to open the URL.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.url.is_none()
    }

    /// Takes a message of the browser, at a time in milliseconds since 1970.
    ///
    /// # Errors
    ///
    /// The browser's reason, if it refuses to be recorded.
    pub fn on_message(&mut self, now: i64, message: &Value) -> Result<(), String> {
        let params = &message["params"];
        match message["method"].as_str() {
            Some("Fetch.requestPaused") => self.on_paused(now, params),
            Some("Target.targetCreated") if params["targetInfo"]["type"] == "page" => {
                let page = &params["targetInfo"]["targetId"];
                if self.pages.is_empty() {
                    let params = json!({ "targetId": page, "flatten": true });
                    self.ask("Target.attachToTarget", &params, Asked::Session);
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
            None => return self.on_answer(message),
        }
        Ok(())
    }

    fn on_answer(&mut self, message: &Value) -> Result<(), String> {
        let asked = message["id"].as_u64().and_then(|id| self.asked.remove(&id));
        let (result, error) = (&message["result"], message["error"]["message"].as_str());
        match (asked, error) {
            (Some(Asked::Setup | Asked::Session), Some(error)) => return Err(error.to_owned()),
            (Some(Asked::Session), None) => {
                let Some(url) = self.url.take() else { return Ok(()) };
                // A blank page leaves the focus in the address bar, where a password would become a search.
                for (method, params) in
                    [("Page.bringToFront", json!({})), ("Page.navigate", json!({ "url": url }))]
                {
                    self.ask(method, &params, Asked::Nothing);
                    if let Some(command) = self.commands.last_mut() {
                        command["sessionId"] = result["sessionId"].clone();
                    }
                }
            }
            (Some(Asked::Body(at, request)), _) => {
                let encoding = if result["base64Encoded"] == true { "base64" } else { "" };
                // With a size and no text, the import says that the body is missing.
                let size = u8::from(error.is_some());
                let content = json!({ "text": result["body"], "encoding": encoding, "size": size });
                self.entries[at]["response"]["content"] = content;
                self.ask("Fetch.continueRequest", &request, Asked::Nothing);
            }
            // Without them, the import lists the cookies as older than the recording.
            (Some(Asked::Cookies(at)), _) => self.on_cookies(at, &result["cookies"]),
            (Some(Asked::Setup | Asked::Nothing) | None, _) => {}
        }
        Ok(())
    }

    /// A new cookie of its host is the response's, unless its request already had it from a script.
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
            self.ask("Storage.getCookies", &json!({}), Asked::Cookies(at));
            let media = header(headers, "content-type");
            // A stream would never end.
            let is_text = ["html", "json", "xml", "text/plain"].iter().any(|it| media.contains(it))
                && !["ndjson", "stream"].iter().any(|it| media.contains(it));
            if is_text && !(300..400).contains(&status) {
                return self.ask(
                    "Fetch.getResponseBody",
                    &request.clone(),
                    Asked::Body(at, request),
                );
            }
        }
        self.ask("Fetch.continueRequest", &request, Asked::Nothing);
    }

    /// The recording.
    #[must_use]
    pub fn into_har(self) -> Vec<u8> {
        let log = Value::from_iter([("entries", Value::Array(self.entries))]);
        Value::from_iter([("log", log)]).to_string().into_bytes()
    }
}
