//! `bandwidth` in `defaults.net` and in workflows, and the traffic that it cannot limit.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::time::Duration;

use hyperscale_plan::{Action, Bandwidth, BandwidthLimits, Plan, Workflow, parse_bandwidth, walk};
use serde_json::Value;

use super::Compiler;
use super::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::{Draft, Span};
use crate::yaml::{Kind, Node};

/// Protocols that bypass the limit, each with the rest of its warning.
const UNLIMITED_PROTOCOLS: [(&str, &str); 7] = [
    ("browser", "`browser`, whose pages load at full speed"),
    ("dns", "`dns` queries over UDP"),
    ("ftp", "`ftp`, whose files are transferred at full speed"),
    ("grpc", "`grpc`, because VUs share its connections"),
    ("kafka", "`kafka`, because VUs share its connections"),
    ("plugin", "`plugin`, because a plug-in opens its own connections"),
    ("udp", "`udp`, because only TCP connections are limited"),
];

/// Settings of `defaults.http` under which no request would be limited: the key, its value, the
/// reason, and a value that works.
const UNLIMITED_HTTP: [(&str, &str, &str, &str); 2] = [
    ("connections", "pool", "VUs share pooled connections", "per-vu"),
    ("version", "3", "HTTP/3 uses UDP", "auto"),
];

impl<'n> Compiler<'n> {
    /// Reads the limits of a test whose workflows have been compiled, and reports the traffic that
    /// would bypass them. Returns `None` if no workflow is limited.
    pub(super) fn bandwidth_limits(
        &mut self,
        file: Fields<'n>,
        plan: &Plan,
    ) -> Option<Box<BandwidthLimits>> {
        let mut limits = BandwidthLimits::default();
        let of_test = file.below("defaults").below("net").get("bandwidth");
        if let Some(node) = of_test {
            // The default `Bandwidth` is unlimited in both directions.
            limits.default = self.bandwidth(node, Bandwidth::default());
        }

        let mut is_limited = false;
        let mut warnings = BTreeSet::new();
        for workflow in &plan.workflows {
            let own = file.below("workflows").below(&workflow.name).get("bandwidth");
            if let Some(node) = own {
                let bandwidth = self.bandwidth(node, limits.default);
                limits.workflows.insert(workflow.name.clone(), bandwidth);
            }
            // `of_workflow` falls back on the test's limit, and is `None` if no direction is
            // limited.
            if let Some(node) = own.or(of_test)
                && limits.of_workflow(&workflow.name).is_some()
            {
                is_limited = true;
                self.find_unlimited_traffic(workflow, plan, node.span, &mut warnings);
            }
        }
        if !is_limited {
            return None;
        }

        for (span, warning) in warnings {
            self.collector.push(Draft::warning(span, warning).link("bandwidth"));
        }
        self.refuse_unlimited_http(file.below("defaults").below("http"));

        // The default timeout does not expire while the limit slows a VU down, but one that the
        // user wrote does. Workers can tell the two apart only by their length.
        let timeout = self.defaults.timeout;
        limits.implied_timeout = (!self.has_written_timeout(file, timeout)).then_some(timeout);
        Some(Box::new(limits))
    }

    /// Reads one rate for both directions, or a mapping that overrides those of `inherited`.
    fn bandwidth(&mut self, node: &Node, inherited: Bandwidth) -> Bandwidth {
        if matches!(node.kind, Kind::Scalar(_)) {
            let rate = self.bytes_per_second("bandwidth", node);
            return Bandwidth { download: rate, upload: rate };
        }

        let fields = Fields::of(node);
        let mut bandwidth = inherited;
        if let Some(rate) = fields.get("download") {
            bandwidth.download = self.bytes_per_second("download", rate);
        }
        if let Some(rate) = fields.get("upload") {
            bandwidth.upload = self.bytes_per_second("upload", rate);
        }
        bandwidth
    }

    fn bytes_per_second(&mut self, key: &str, node: &Node) -> Option<NonZeroU64> {
        let text = self.read(Some(node), Consts::text)?;
        parse_bandwidth(&text).unwrap_or_else(|error| {
            let advice = error.advice(&format!("{key}: "));
            let draft = Draft::error(node.span, error.to_string()).note(advice);
            self.collector.push_once(draft.link("bandwidth"));
            None
        })
    }

    fn find_unlimited_traffic(
        &self,
        workflow: &Workflow,
        plan: &Plan,
        span: Span,
        warnings: &mut BTreeSet<(Span, String)>,
    ) {
        let mut found = Vec::new();
        let mut bundles = BTreeSet::new();
        walk::steps(workflow, &mut |step| match &step.action {
            Action::Request(request) => found.extend(protocol_warning(&request.call.protocol)),
            Action::Script(call) => {
                bundles.extend(plan.scripts.get(call.script.get()).map(|script| script.bundle));
            }
            _ => {}
        });

        for bundle in bundles.iter().filter_map(|hash| self.blobs.get(hash)) {
            found.extend(script_bandwidth_warnings(bundle));
        }
        warnings.extend(found.into_iter().map(|warning| (span, warning)));
    }

    fn refuse_unlimited_http(&mut self, http: Fields<'n>) {
        for (key, value, reason, instead) in UNLIMITED_HTTP {
            if let Some(node) = http.get(key)
                && self.read_choice(Some(node)).as_deref() == Some(value)
            {
                let message = format!(
                    "`bandwidth` cannot be combined with `{key}: {value}`, because {reason}"
                );
                let note = format!("write `{key}: {instead}`, or remove the bandwidth limit");
                self.collector.push(Draft::error(node.span, message).note(note).link("bandwidth"));
            }
        }
    }

    /// Whether a `timeout` key at any depth has this value.
    fn has_written_timeout(&self, fields: Fields<'_>, timeout: Duration) -> bool {
        fields.iter().any(|(name, _, node)| match &node.kind {
            Kind::Scalar(_) => {
                name == "timeout"
                    && self.consts.positive_duration(node).is_ok_and(|time| time == timeout)
            }
            Kind::Map(_) => self.has_written_timeout(Fields::of(node), timeout),
            Kind::List(items) => {
                items.iter().any(|item| self.has_written_timeout(Fields::of(item), timeout))
            }
        })
    }
}

/// Returns a warning for each protocol that a bundled script imports, and that a bandwidth limit
/// does not apply to.
#[must_use]
pub fn script_bandwidth_warnings(bundle: &[u8]) -> BTreeSet<String> {
    // The bundler has just written this JSON, so it is valid.
    let bundle: Value = serde_json::from_slice(bundle).unwrap_or_default();
    members(&bundle["modules"])
        .flat_map(|module| members(&module["imports"]))
        .filter_map(Value::as_str)
        .filter(|name| name.starts_with("k6/") || name.starts_with("hyperscale/"))
        .filter_map(|name| protocol_warning(name.rsplit('/').next()?))
        .collect()
}

fn members(object: &Value) -> impl Iterator<Item = &Value> {
    object.as_object().into_iter().flat_map(|entries| entries.values())
}

fn protocol_warning(protocol: &str) -> Option<String> {
    let (_, traffic) = UNLIMITED_PROTOCOLS.into_iter().find(|(name, _)| *name == protocol)?;
    Some(format!("the bandwidth limit does not apply to {traffic}"))
}
