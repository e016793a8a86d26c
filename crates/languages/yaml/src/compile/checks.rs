//! Checks and captures of a step.

use hyperscale_expr::PatternKind;
use hyperscale_plan::limits::{CHECKS_MAX, NAME_CHARS_MAX, is_name};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{
    Capture, CaptureFrom, CaptureIndex, Check, CheckIndex, CheckName, StepIndex,
};
use hyperscale_protocol_http::is_header_name;

use super::{Compiler, Fields, items_or_one};
use crate::capabilities::HEADER_REGEX;
use crate::diagnostics::{Draft, Span};
use crate::keys::CAPTURE;
use crate::shape::Consts;
use crate::yaml::{Kind, Node};

const SOURCES: [&str; 11] = [
    "json", "css", "xpath", "regex", "header", "cookie", "body", "bytes", "status", "url", "value",
];

impl<'n> Compiler<'n> {
    pub(super) fn checks(&mut self, step: StepIndex, node: Option<&'n Node>) -> Vec<Check> {
        let mut checks = Vec::new();
        for item in node.map(items_or_one).unwrap_or_default() {
            let (expect, name, warn) = match &item.kind {
                Kind::Map(_) => {
                    let fields = Fields::of(item);
                    let name = self.read(fields.get("name"), Consts::text);
                    let warn = self.read(fields.get("warn"), Consts::bool).unwrap_or(false);
                    let Some(expect) = fields.get("expect") else { continue };
                    (expect, name, warn)
                }
                Kind::Scalar(_) => (item, None, false),
                Kind::List(_) => continue,
            };
            let Some(condition) = self.condition(expect, true) else { continue };
            let name = name.unwrap_or_else(|| {
                let text = expect.as_text().unwrap_or_default();
                text.split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
                    .chars()
                    .take(NAME_CHARS_MAX)
                    .collect()
            });
            if !is_name(&name) {
                self.error(
                    item.span,
                    format!(
                        "the name of a check must have 1 to {NAME_CHARS_MAX} printable characters"
                    ),
                );
                continue;
            }
            let Some(check) = self.register_check(step, name, item.span) else { return checks };
            let is_late = self.read(Fields::of(item).get("after_capture"), Consts::bool);
            checks.push(Check {
                check,
                condition,
                warn,
                runs_after_captures: is_late.unwrap_or(false),
            });
        }
        checks
    }

    pub(super) fn register_check(
        &mut self,
        step: StepIndex,
        name: String,
        span: Span,
    ) -> Option<CheckIndex> {
        let key = (step, name);
        if let Some(index) = self.check_indexes.get(&key) {
            return Some(*index);
        }
        if self.checks.len() >= CHECKS_MAX {
            let message = format!("a test can have up to {CHECKS_MAX} checks");
            self.collector.push_once(Draft::error(span, message).link("limits"));
            return None;
        }
        let index = CheckIndex(u16::try_from(self.checks.len()).unwrap_or(u16::MAX));
        self.checks.push(CheckName { step, name: key.1.clone() });
        self.check_indexes.insert(key, index);
        Some(index)
    }

    pub(super) fn captures(&mut self, node: Option<&'n Node>) -> Vec<Capture> {
        let mut captures = Vec::new();
        for (_, key, node) in node.map(Fields::of).into_iter().flat_map(Fields::iter) {
            let fields = Fields::of(node);
            let Some(from) = self.capture_from(key, node) else { continue };
            let default = fields.get("default").and_then(|node| {
                let value = self.constant_value(node);
                self.ok_or_report(value)
            });
            let index = match self.read_choice(fields.get("index")).as_deref() {
                Some("all") => CaptureIndex::All,
                Some("random") => CaptureIndex::Random,
                _ => CaptureIndex::First,
            };
            let keeps = self.read(fields.get("keep"), Consts::bool).unwrap_or(false);
            let others = [("default", keeps), ("index", matches!(from, CaptureFrom::Value(_)))];
            for ((name, _), other) in others.into_iter().zip(["keep", "value"]).filter(|it| it.0.1)
            {
                if let Some((key, _)) = fields.entry(name) {
                    let message = format!("`{name}` cannot be combined with `{other}`");
                    self.collector.push_once(Draft::error(key.span, message).link("captures"));
                }
            }
            // A name without an index has already been rejected.
            if let Some(local) = self.assigned_variable(key) {
                let unit = match &from {
                    CaptureFrom::Value(expr) => self.duration_unit(expr),
                    _ => None,
                };
                self.note_assignment(local, true);
                self.note_duration(local, unit);
                captures.push(Capture { local, from, default, index, keeps_previous: keeps });
            }
        }
        captures
    }

    fn capture_from(&mut self, key: &Node, node: &'n Node) -> Option<CaptureFrom> {
        let fields = Fields::of(node);
        // Beside `header`, a `regex` is not a source of its own.
        let header_regex = fields.get("header").and(fields.get("regex"));
        let mut found = SOURCES
            .iter()
            .filter(|name| **name != "regex" || header_regex.is_none())
            .filter_map(|name| fields.entry(name));
        let (Some((source, value)), None) = (found.next(), found.next()) else {
            let is_known = fields.iter().all(|(name, ..)| CAPTURE.has(name));
            let is_mapping = matches!(node.kind, Kind::Map(_));
            if fields.get("regex").is_some() && fields.get("body").is_none() {
                let message = "`regex` applies only to the body or to a `header`";
                let note = r#"capture the text as `whole` first, then add `part: { value: 'whole.groups("id=([0-9]+)")[0][1]' }`"#;
                self.collector
                    .push_once(Draft::error(key.span, message).note(note).link("captures"));
                return None;
            }
            if is_known && is_mapping {
                self.collector.push_once(
                    Draft::error(key.span, "a capture needs exactly one source")
                        .note("specify one of: json, css, xpath, regex, header, cookie, body, bytes, status, url, value; for example `{ json: \"$.id\" }`")
                        .link("captures"),
                );
            }
            return None;
        };
        if let Some((key, _)) = fields.entry("attribute").filter(|_| fields.get("css").is_none()) {
            let draft = Draft::error(key.span, "`attribute` requires `css`");
            self.collector
                .push_once(draft.note("an XPath ends with it, as in `//a/@href`").link("captures"));
        }
        if let Some(name @ ("body" | "bytes" | "status" | "url")) = source.as_text() {
            if self.read(Some(value), Consts::bool) == Some(false) {
                self.error(value.span, format!("`{name}` must be `true`"));
            }
            return Some(match name {
                "body" => CaptureFrom::Body,
                "bytes" => CaptureFrom::Bytes,
                "url" => CaptureFrom::Url,
                _ => CaptureFrom::Status,
            });
        }
        if source.as_text() == Some("value") {
            return self.expression_in(value, true).map(|typed| CaptureFrom::Value(typed.expr));
        }
        let text = self.read(Some(value), Consts::text)?;
        let refuse = |problem: String| Draft::error(value.span, problem).link("captures");
        let attribute = self.read(fields.get("attribute"), Consts::text);
        let pattern = |kind: PatternKind, text: String| {
            let taken = self.consts.budget.take_pattern(&(0..0), kind, &text);
            taken.map(|()| text).map_err(|error| refuse(error.message))
        };
        let from = match source.as_text().unwrap_or_default() {
            "json" => pattern(PatternKind::Json, text).map(CaptureFrom::Json),
            "regex" => pattern(PatternKind::Regex, text).map(CaptureFrom::Regex),
            "xpath" => pattern(PatternKind::XPath, text).map(CaptureFrom::Xpath),
            "css" => {
                let attribute = attribute.map(|name| format!("::attr({name})")).unwrap_or_default();
                pattern(PatternKind::Css, text + &attribute).map(CaptureFrom::Css)
            }
            "header" if !is_header_name(&text) => {
                Err(refuse(format!("`{}` is not a valid header name", shorten(&text))))
            }
            "header" => Ok(CaptureFrom::Header(text)),
            _ if text.is_empty() => Err(refuse("the cookie name is missing".to_owned())),
            _ => Ok(CaptureFrom::Cookie(text)),
        };
        match (self.ok_or_report(from)?, header_regex) {
            (CaptureFrom::Header(name), Some(regex)) => self.header_regex(name, regex),
            (from, _) => Some(from),
        }
    }

    fn header_regex(&mut self, header: String, node: &'n Node) -> Option<CaptureFrom> {
        let pattern = self.read(Some(node), Consts::text)?;
        let taken = self.consts.budget.take_pattern(&(0..0), PatternKind::Regex, &pattern);
        self.ok_or_report(
            taken.map_err(|error| Draft::error(node.span, error.message).link("captures")),
        )?;

        self.needs.insert(HEADER_REGEX);
        Some(CaptureFrom::HeaderRegex(header, pattern))
    }
}
