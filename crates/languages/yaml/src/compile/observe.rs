//! `observe`: traces, and the target's own metrics.

use hyperscale_plan::Observe;
use hyperscale_plan::Plan;
use hyperscale_plan::Scrape;
use hyperscale_protocol_http::check_scrape_url;
use hyperscale_protocol_http::check_trace_link;
use hyperscale_protocol_http::sampled;

use super::Compiler;
use super::Fields;
use super::items_or_one;
use crate::diagnostics::Draft;
use crate::shape::Consts;
use crate::yaml::Node;

impl<'n> Compiler<'n> {
    /// The value of the HTTP setting `traces`.
    pub(super) fn traces(&mut self, file: Fields<'n>) -> Option<u32> {
        let fields = file.below("observe");
        let is_on = self.read(fields.get("traceparent"), Consts::bool);
        let share = self.read(fields.get("trace_sampled"), Consts::share);
        let is_implied = share.is_some() || fields.get("trace_link").is_some();
        is_on.unwrap_or(is_implied).then(|| sampled(share.unwrap_or(1.0)))
    }

    pub(super) fn observe(&mut self, file: Fields<'n>, plan: &Plan) -> Observe {
        let Some((key, node)) = file.entry("observe") else { return Observe::default() };
        let fields = Fields::of(node);
        let trace_link = fields.get("trace_link").and_then(|node| {
            let link = self.read_choice(Some(node))?;
            self.checked(node, check_trace_link(&link)).map(|()| link)
        });
        let endpoints = fields.get("scrape").map(items_or_one).unwrap_or_default();
        let scrape = endpoints.iter().filter_map(|node| self.scrape(node, plan)).collect();
        let observe = Observe { trace_link, scrape };
        let validity = observe.check().map_err(|error| error.to_string());
        self.checked(key, validity).map(|()| observe).unwrap_or_default()
    }

    fn scrape(&mut self, node: &'n Node, plan: &Plan) -> Option<Scrape> {
        let fields = Fields::of(node);
        let place = fields.get("url").or(node.as_text().map(|_| node))?;
        let mut url = self.read_choice(Some(place))?;
        if let Some(target) = self.target.as_ref().filter(|_| url.starts_with('/')) {
            url.insert_str(0, target);
        }
        self.checked(place, check_scrape_url(&url))?;
        let metrics = self.read(fields.get("metrics"), Consts::texts).unwrap_or_default();
        let bearer = fields.get("bearer").and_then(|node| {
            let is_it = |name: &&String| node.as_text() == Some(&format!("${{secrets.{name}}}"));
            let problem = "`bearer` must be a declared secret, written as `${secrets.NAME}`";
            self.checked(node, plan.secrets.iter().find(is_it).cloned().ok_or(problem.to_owned()))
        });
        Some(Scrape {
            url,
            metrics: metrics.into_iter().map(|(name, _)| name).collect(),
            every: self.read(fields.get("every"), Consts::positive).unwrap_or(Scrape::EVERY_MIN),
            bearer,
        })
    }

    fn checked<T>(&mut self, node: &Node, result: Result<T, impl std::fmt::Display>) -> Option<T> {
        result
            .map_err(|error| {
                self.collector.push(Draft::error(node.span, error.to_string()).link("observe"))
            })
            .ok()
    }
}
