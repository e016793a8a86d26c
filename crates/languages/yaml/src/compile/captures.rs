//! The `capture` of a request, which stores parts of its response in variables.

use hyperscale_expr::PatternKind;
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Capture, CaptureFrom, CaptureIndex};
use hyperscale_protocol_http::is_header_name;

use super::Compiler;
use super::fields::Fields;
use super::locals::ValueOrigin;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::keys::CAPTURE;
use crate::yaml::{Kind, Node};

/// The keys that say where a capture takes its value from. A capture has exactly one of them.
const SOURCES: [&str; 11] = [
    "json", "css", "xpath", "regex", "header", "cookie", "body", "bytes", "status", "url", "value",
];

impl<'n> Compiler<'n> {
    pub(super) fn captures(&mut self, entries: Fields<'n>) -> Vec<Capture> {
        entries.iter().filter_map(|(_, key, node)| self.capture(key, node)).collect()
    }

    /// Compiles one capture. `key` names its variable.
    fn capture(&mut self, key: &Node, node: &'n Node) -> Option<Capture> {
        let fields = Fields::of(node);
        let from = self.capture_source(key, node)?;
        let default = fields.get("default").and_then(|node| {
            let value = self.constant_value(node);
            self.ok_or_report(value)
        });
        let index = match self.read_choice(fields.get("index")).as_deref() {
            Some("all") => CaptureIndex::All,
            Some("random") => CaptureIndex::Random,
            _ => CaptureIndex::First,
        };
        let keeps_previous = self.read(fields.get("keep"), Consts::bool).unwrap_or(false);

        // If nothing matches, `keep` leaves the variable unchanged, while `default` assigns it.
        if keeps_previous {
            self.refuse_capture_option(fields, "default", "keep");
        }
        // An expression has one result, so there are no matches to choose from.
        if matches!(from, CaptureFrom::Value(_)) {
            self.refuse_capture_option(fields, "index", "value");
        }

        // The workflow's variables were collected in advance, so this looks up the index of the
        // name.
        let local = self.assigned_variable(key)?;
        let unit = match &from {
            CaptureFrom::Value(expr) => self.duration_unit(expr),
            _ => None,
        };
        // The origin decides how a relative URL in this variable is resolved. The unit allows a
        // warning if the value is recorded in a metric with another unit of time.
        self.note_assignment(local, ValueOrigin::Response);
        self.note_duration(local, unit);
        Some(Capture { local, from, default, index, keeps_previous })
    }

    fn refuse_capture_option(&mut self, fields: Fields<'n>, name: &str, other: &str) {
        if let Some((key, _)) = fields.entry(name) {
            let message = format!("`{name}` cannot be combined with `{other}`");
            self.collector.push_once(Draft::error(key.span, message).link("captures"));
        }
    }

    /// Finds the one key among [`SOURCES`] that a capture has, and compiles it.
    fn capture_source(&mut self, key: &Node, node: &'n Node) -> Option<CaptureFrom> {
        let fields = Fields::of(node);
        let mut sources: Vec<&str> = SOURCES.into_iter().filter(|name| fields.has(name)).collect();
        // Beside `header`, a `regex` searches that header, and is not a source of its own.
        if fields.has("header") {
            sources.retain(|name| *name != "regex");
        }
        let [source] = sources[..] else {
            self.report_unclear_source(key, node);
            return None;
        };

        if source != "css"
            && let Some((key, _)) = fields.entry("attribute")
        {
            let draft = Draft::error(key.span, "`attribute` requires `css`")
                .note("an XPath ends with it, as in `//a/@href`");
            self.collector.push_once(draft.link("captures"));
        }

        let value = fields.get(source)?;
        match source {
            "body" | "bytes" | "status" | "url" => Some(self.whole_value_source(source, value)),
            // `value` is an expression that can read the response as well as the VU's variables.
            "value" => Some(CaptureFrom::Value(self.expression_on_response(value)?.expr)),
            _ => self.searching_source(source, value, fields),
        }
    }

    /// Reports a capture with no source or with several, unless validation has found the cause.
    fn report_unclear_source(&mut self, key: &Node, node: &Node) {
        let fields = Fields::of(node);
        let is_well_formed =
            matches!(node.kind, Kind::Map(_)) && fields.names().all(|name| CAPTURE.has(name));

        if fields.has("regex") && !fields.has("body") {
            let message = "`regex` applies only to the body or to a `header`";
            let note = "capture the text as `whole` first, then add \
                        `part: { value: 'whole.groups(\"id=([0-9]+)\")[0][1]' }`";
            self.collector.push_once(Draft::error(key.span, message).note(note).link("captures"));
        } else if is_well_formed {
            let message = "a capture needs exactly one source";
            let sources = SOURCES.join(", ");
            let note = format!("specify one of: {sources}; for example `{{ json: \"$.id\" }}`");
            self.collector.push_once(Draft::error(key.span, message).note(note).link("captures"));
        }
    }

    /// Compiles a source that needs no argument, and is written like `status: true`.
    fn whole_value_source(&mut self, name: &str, value: &Node) -> CaptureFrom {
        if self.read(Some(value), Consts::bool) == Some(false) {
            self.error(value.span, format!("`{name}` must be `true`"));
        }

        match name {
            "body" => CaptureFrom::Body,
            "bytes" => CaptureFrom::Bytes,
            "url" => CaptureFrom::Url,
            _ => CaptureFrom::Status,
        }
    }

    /// Compiles a source whose value is a pattern, or the name of a header or a cookie.
    fn searching_source(
        &mut self,
        source: &str,
        value: &Node,
        fields: Fields<'n>,
    ) -> Option<CaptureFrom> {
        let text = self.read(Some(value), Consts::text)?;
        let attribute = self.read(fields.get("attribute"), Consts::text);

        let from = match source {
            "json" => self.valid_pattern(PatternKind::Json, text, value).map(CaptureFrom::Json),
            "regex" => self.valid_pattern(PatternKind::Regex, text, value).map(CaptureFrom::Regex),
            "xpath" => self.valid_pattern(PatternKind::XPath, text, value).map(CaptureFrom::Xpath),
            "css" => {
                let suffix = attribute.map(|name| format!("::attr({name})")).unwrap_or_default();
                self.valid_pattern(PatternKind::Css, text + &suffix, value).map(CaptureFrom::Css)
            }
            "header" => self.header_source(text, value.span, fields.get("regex")),
            _ if text.is_empty() => Err(Draft::error(value.span, "the cookie name is missing")),
            _ => Ok(CaptureFrom::Cookie(text)),
        };
        self.ok_or_report(from.map_err(|draft| draft.link("captures")))
    }

    fn header_source(
        &mut self,
        name: String,
        span: Span,
        regex: Option<&Node>,
    ) -> Result<CaptureFrom, Draft> {
        if !is_header_name(&name) {
            let message = format!("`{}` is not a valid header name", shorten(&name));
            return Err(Draft::error(span, message));
        }
        let Some(regex) = regex else { return Ok(CaptureFrom::Header(name)) };

        let pattern = self.consts.text(regex).map_err(|draft| draft.link("values"))?;
        let pattern = self.valid_pattern(PatternKind::Regex, pattern, regex)?;
        Ok(CaptureFrom::HeaderRegex(name, pattern))
    }

    /// Checks the syntax of a pattern, and counts it toward the test's limit for its kind.
    pub(super) fn valid_pattern(
        &self,
        kind: PatternKind,
        pattern: String,
        node: &Node,
    ) -> Result<String, Draft> {
        // The range would locate an error within an expression. Here, it points at the whole node.
        match self.consts.budget.take_pattern(&(0..0), kind, &pattern) {
            Ok(()) => Ok(pattern),
            Err(error) => Err(Draft::error(node.span, error.message)),
        }
    }
}
