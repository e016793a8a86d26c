//! Puts the entries of a recording into the order in which they began, and classifies them.

use hyperscale_model::calendar::parse_instant;
use url::Url;

use super::format::Entry;
use crate::report::Report;

const END_OF_1970_MS: u64 = 365 * 86_400_000;

const STATIC_PURPOSES: [&str; 6] = ["image", "font", "script", "stylesheet", "media", "manifest"];
const STATIC_MEDIA_TYPES: [&str; 7] =
    ["image/", "font", "javascript", "text/css", "video/", "audio/", "wasm"];
const STATIC_EXTENSIONS: [&str; 15] = [
    "js",
    "mjs",
    "css",
    "map",
    "png",
    "jpg",
    "jpeg",
    "gif",
    "svg",
    "ico",
    "webp",
    "woff",
    "woff2",
    "ttf",
    "webmanifest",
];

/// An entry whose start time and URL have been parsed.
pub(super) struct TimedEntry<'a> {
    pub(super) entry: &'a Entry<'a>,
    pub(super) start_ms: u64,
    /// The request's URL without its fragment.
    pub(super) url: Url,
    /// The position in the file, counted from 1.
    number: usize,
}

impl TimedEntry<'_> {
    /// Returns the location by which the report refers to the entry.
    pub(super) fn place(&self) -> String {
        format!("entry {}", self.number)
    }

    pub(super) fn host(&self) -> &str {
        self.url.host_str().unwrap_or_default()
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    pub(super) const fn end_ms(&self) -> u64 {
        self.start_ms.saturating_add(self.entry.time as u64)
    }

    /// Whether the request loads a file such as an image, a script, or a font.
    pub(super) fn is_static(&self) -> bool {
        let media_type = self.entry.response.media_type();
        let extension = self.url.path().rsplit_once('.').map_or("", |(_, extension)| extension);

        self.entry.request.method == "GET"
            && (STATIC_PURPOSES.contains(&self.entry.purpose())
                || STATIC_MEDIA_TYPES.iter().any(|part| media_type.contains(part))
                || STATIC_EXTENSIONS.contains(&extension))
    }

    /// Whether the request only reports something, and nothing depends on its response.
    pub(super) fn is_beacon(&self) -> bool {
        let Entry { request, response, .. } = self.entry;
        // A script cannot read the response to a request in this mode.
        let is_opaque =
            !self.entry.is_navigation() && request.header("sec-fetch-mode") == Some("no-cors");
        // Two bytes allow for `{}` and `OK`.
        let is_empty = response.content.text.len() <= 2 && response.content.size <= 2.0;

        ["ping", "beacon", "report"].contains(&self.entry.purpose())
            || is_opaque
            || (is_empty && [0, 200, 202, 204].contains(&response.status))
    }

    /// Returns the URL that the response redirects to, without its fragment.
    pub(super) fn redirect_target(&self) -> Option<Url> {
        let response = &self.entry.response;
        let location = response.header("location").unwrap_or(&response.redirect_url);
        if ![301, 302, 303, 307, 308].contains(&response.status) || location.is_empty() {
            return None;
        }

        let mut target = self.url.join(location).ok()?;
        target.set_fragment(None);
        Some(target)
    }
}

/// Returns the HTTP and WebSocket entries by their start times, and reports all others.
pub(super) fn in_order<'a>(entries: &'a [Entry<'a>], report: &mut Report) -> Vec<TimedEntry<'a>> {
    let mut timeline: Vec<TimedEntry<'a>> = Vec::new();
    for (entry, number) in entries.iter().zip(1..) {
        // An entry without a valid time stays behind the one before it.
        let previous_ms = timeline.last().map_or(0, |previous| previous.start_ms);
        let start_ms = parse_instant(&entry.started_date_time).unwrap_or_else(|| {
            let note = "a start time is not valid, so the pause before it is lost";
            if !entry.started_date_time.is_empty() {
                report.note_difference(&format!("entry {number}"), note);
            }
            previous_ms
        });

        match Url::parse(&entry.request.url) {
            Ok(mut url) if ["http", "https", "ws", "wss"].contains(&url.scheme()) => {
                url.set_fragment(None);
                timeline.push(TimedEntry { entry, start_ms, url, number });
            }
            Ok(_) => report.skip_request("URLs that a browser does not send, such as `data:`"),
            Err(_) => report.leave_out_request(&format!("entry {number}"), "it is not HTTP"),
        }
    }

    fix_safari_redirect_times(&mut timeline);
    timeline.sort_by_key(|timed| (timed.start_ms, timed.number));
    timeline
}

/// Safari dates a redirect to 1970, but lists it directly before the request that follows it. The
/// redirect gets that request's time. Going backward also fixes chains of redirects.
fn fix_safari_redirect_times(timeline: &mut [TimedEntry<'_>]) {
    for next in (1..timeline.len()).rev() {
        let next_ms = timeline[next].start_ms;
        let timed = &mut timeline[next - 1];
        if timed.start_ms < END_OF_1970_MS && next_ms >= END_OF_1970_MS {
            timed.start_ms = next_ms;
        }
    }
}
