//! `observe`: traces, and the target's own metrics.

use hyperscale_plan::{Capabilities, Observe, Plan, PrometheusQueries, Scrape, ScrapeKind};
use hyperscale_protocol_http::{check_scrape_url, check_trace_link, sampling_ppm};

use super::Compiler;
use super::fields::{Fields, items_or_one};
use crate::consts::Consts;
use crate::diagnostics::Draft;
use crate::yaml::{Kind, Node};

impl<'n> Compiler<'n> {
    /// Returns how many requests are marked as sampled, or `None` if no `traceparent` header is
    /// sent. Any other key about traces turns the header on by default.
    pub(super) fn traces(&mut self, file: Fields<'n>) -> Option<u32> {
        let fields = file.below("observe");
        let is_on = self.read(fields.get("traceparent"), Consts::bool);
        let share = self.read(fields.get("trace_sampled"), Consts::fraction);
        let is_implied = share.is_some() || fields.get("trace_link").is_some();
        is_on.unwrap_or(is_implied).then(|| sampling_ppm(share.unwrap_or(1.0)))
    }

    pub(super) fn observe(&mut self, file: Fields<'n>, plan: &Plan) -> Observe {
        let Some((key, node)) = file.entry("observe") else { return Observe::default() };
        let fields = Fields::of(node);
        let trace_link = fields.get("trace_link").and_then(|node| self.trace_link(node));

        let mut scrape = Vec::new();
        for key in ["scrape", "prometheus", "database"] {
            let endpoints = fields.get(key).map(items_or_one).unwrap_or_default();
            scrape.extend(endpoints.iter().filter_map(|node| self.scrape(key, node, plan)));
        }

        let observe = Observe { trace_link, scrape };
        if let Err(error) = observe.check() {
            self.observe_error(key, &error.to_string());
            return Observe::default();
        }
        observe
    }

    fn trace_link(&mut self, node: &Node) -> Option<String> {
        let link = self.read(Some(node), Consts::text)?;
        if let Err(error) = check_trace_link(&link) {
            self.observe_error(node, &error.to_string());
            return None;
        }
        Some(link)
    }

    /// Reads an endpoint under a key of `observe`: a URL, or a mapping with `url` and options.
    fn scrape(&mut self, key: &str, node: &'n Node, plan: &Plan) -> Option<Scrape> {
        let fields = Fields::of(node);
        let url_node = if let Kind::Scalar(_) = node.kind { node } else { fields.get("url")? };
        let mut url = self.text_with_secrets(url_node, |name, _| format!("${{secrets.{name}}}"))?;
        if url.starts_with('/')
            && let Some(target) = &self.target
        {
            url.insert_str(0, target);
        }

        let kind = match key {
            "prometheus" => ScrapeKind::Prometheus(self.prometheus_queries(fields)),
            _ if key == "database" || Scrape::is_database_url(&url) => ScrapeKind::Database,
            _ => ScrapeKind::Exporter,
        };
        let defaults = Scrape::new(url, kind);
        if let Err(error) = check_scrape_url(&defaults) {
            self.observe_error(url_node, &error.to_string());
            return None;
        }

        if defaults.kind == ScrapeKind::Database {
            self.needs.insert(Capabilities::SQL);
        }

        let metrics = self.read(fields.get("metrics"), Consts::texts).unwrap_or_default();
        Some(Scrape {
            name: self.read(fields.get("name"), Consts::text),
            metrics: metrics.into_iter().map(|(name, _)| name).collect(),
            bearer: fields.get("bearer").and_then(|node| self.bearer_secret(node, plan)),
            every: self
                .read(fields.get("every"), Consts::positive_duration)
                .unwrap_or(defaults.every),
            ..defaults
        })
    }

    fn prometheus_queries(&mut self, fields: Fields<'n>) -> PrometheusQueries {
        let select =
            self.read(fields.get("select"), Consts::text).map(|text| text.trim().to_owned());
        let tenant = self.read(fields.get("tenant"), Consts::text);

        let queries = fields.below("queries").iter().filter_map(|(name, _, node)| {
            Some((name.to_owned(), self.read(Some(node), Consts::text)?))
        });
        PrometheusQueries { select, queries: queries.collect(), tenant }
    }

    /// Returns the name of the secret that holds the token of an endpoint.
    fn bearer_secret(&mut self, node: &Node, plan: &Plan) -> Option<String> {
        let written = node.as_text().unwrap_or_default();
        let secret = plan.secrets.iter().find(|name| written == format!("${{secrets.{name}}}"));
        if secret.is_none() {
            let message = "`bearer` must be a declared secret, written as `${secrets.NAME}`";
            self.observe_error(node, message);
        }
        secret.cloned()
    }

    fn observe_error(&mut self, node: &Node, message: &str) {
        self.collector.push(Draft::error(node.span, message).link("observe"));
    }
}
