//! Makes a new `target` take effect everywhere.
//!
//! An environment, an override, or an environment variable can replace the target that the file
//! has. Absolute URLs that repeat the old target then move to the new one. The plan also lists the
//! old origin, so that workers refuse the links, redirects, and data rows that still lead there.

use hyperscale_plan::OriginPattern;
use hyperscale_plan::expr::{Piece, Template};
use hyperscale_protocol_http::origin_text;
use url::Url;

use super::Compiler;
use super::credential_origins::{origin_of_template, origin_of_text};
use super::fields::Fields;
use super::include::Includes;
use super::interface::CompileOptions;
use super::merge::merge;
use super::secrets::MissingSecret;
use crate::consts::Consts;
use crate::diagnostics::{Collector, Draft, Span};
use crate::yaml::{Kind, Node};

/// The top-level keys that can decide the target.
const TARGET_SECTIONS: [&str; 3] = ["target", "vars", "env"];

/// Returns the targets that a test would have with fewer of its overrides: as it is written, and in
/// its default and its chosen environment, each with and without the environment variables. `root`
/// is the tree before the environment and the overrides are merged into it.
pub(super) fn earlier_targets(
    root: &Node,
    options: &CompileOptions<'_>,
    includes: &Includes,
) -> Vec<String> {
    let file = Fields::of(root);
    let value_of = |wanted: &'static str| {
        options.sets.iter().filter(move |(path, _)| path == wanted).map(|(_, value)| value.as_str())
    };
    let default_environment = file.get("environment").and_then(Node::as_text);
    let environments = default_environment.into_iter().chain(value_of("environment"));
    let overlays = environments.filter_map(|name| file.below("environments").get(name));

    let without_variables = CompileOptions { environment: &|_| None, ..*options };
    let mut targets: Vec<String> = value_of("target").map(str::to_owned).collect();
    for overlay in std::iter::once(None).chain(overlays.map(Some)) {
        let mut tree = target_sections(root);
        if let Some(overlay) = overlay {
            merge(&mut tree, target_sections(overlay), &mut Vec::new(), &mut |_, _, _| {});
        }
        targets.extend(evaluate_target(&tree, options, includes));
        targets.extend(evaluate_target(&tree, &without_variables, includes));
    }
    targets
}

fn target_sections(node: &Node) -> Node {
    let is_wanted = |key: &Node| key.as_text().is_some_and(|name| TARGET_SECTIONS.contains(&name));
    let entries = Fields::of(node).0.iter().filter(|(key, _)| is_wanted(key));
    Node { span: node.span, kind: Kind::Map(entries.cloned().collect()) }
}

/// Errors are dropped, because the test may be valid only with its overrides.
fn evaluate_target(
    tree: &Node,
    options: &CompileOptions<'_>,
    includes: &Includes,
) -> Option<String> {
    let file = Fields::of(tree);
    let node = file.get("target")?;

    let mut trial =
        Compiler::new(options, includes, MissingSecret::IsWarning, Collector::default());
    if node.as_text()?.contains("${") {
        trial.read_env(file);
        trial.read_vars(file);
    }
    trial.read(Some(node), Consts::text)
}

/// The targets that a run has replaced, and what its steps do with the new one.
#[derive(Debug, Default)]
pub(super) struct ReplacedTargets {
    /// The old targets without a trailing slash, the longest first.
    urls: Vec<String>,
    /// Whether a step goes to the new target.
    pub(super) is_new_one_used: bool,
    /// Whether a step goes to another origin.
    has_other_origins: bool,
}

impl<'n> Compiler<'n> {
    /// Keeps those of the [`earlier_targets`] that differ from the final one.
    pub(super) fn note_replaced_targets(&mut self, earlier: &[String]) {
        let Some(target) = self.target.as_deref().and_then(normalized) else { return };
        let urls = &mut self.replaced_targets.urls;

        urls.extend(earlier.iter().filter_map(|url| normalized(url)).filter(|url| *url != target));
        urls.sort_by(|a, b| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
        urls.dedup();
    }

    /// Moves an absolute URL of HTTP or WebSocket to the target if it repeats a replaced one.
    pub(super) fn follow_target(&mut self, url: &mut Template, span: Span) {
        let Some(origin) = origin_of_template(url) else { return };
        let Some(Piece::Text(start)) = url.0.first_mut() else { return };
        let Some(target) = self.target.clone() else { return };

        if let Some(moved) = self.moved_url(start, &origin, &target) {
            *start = moved;
            self.replaced_targets.is_new_one_used = true;
        } else if self.replaced_origins().iter().any(|old| serves(old, &origin)) {
            let origin = origin_text(&origin);
            let message =
                format!("the URL leads to {origin}, which this run replaces with {target}");
            let note = "write it as a path below the target, or take its origin from `vars`";
            self.collector.push_once(Draft::error(span, message).note(note).link("the-file"));
        } else if origin_of_text(&target).is_some_and(|new| serves(&new, &origin)) {
            self.replaced_targets.is_new_one_used = true;
        } else {
            self.replaced_targets.has_other_origins = true;
        }
    }

    /// Returns the beginning of a URL with `target` in place of the replaced target that it repeats.
    fn moved_url(&self, start: &str, origin: &OriginPattern, target: &str) -> Option<String> {
        // The path is taken as it is written, because a placeholder may continue it.
        let path = path_of(start);
        let is_at_target = origin_of_text(target).as_ref() == Some(origin)
            && rest_below(path, path_of(target)).is_some();

        let rest = self.replaced_targets.urls.iter().find_map(|old| {
            // With the targets `/api` and `/api/v2`, the longer one decides where a URL belongs.
            let is_closer = !is_at_target || path_of(old).len() > path_of(target).len();
            rest_below(path, path_of(old))
                .filter(|_| is_closer && origin_of_text(old).as_ref() == Some(origin))
        })?;

        // The target's scheme is `http` or `https`, so this keeps the `s`.
        let scheme = if start.starts_with("ws") { "ws" } else { "http" };
        Some(format!("{scheme}{}{rest}", target.trim_start_matches("http")))
    }

    /// The origins of the replaced targets, unless the new target is on the same server.
    fn replaced_origins(&self) -> Vec<OriginPattern> {
        let Some(new) = self.target.as_deref().and_then(origin_of_text) else { return Vec::new() };
        let origins = self.replaced_targets.urls.iter().filter_map(|url| origin_of_text(url));
        origins.filter(|old| !serves(old, &new)).collect()
    }

    /// Refuses a new target that no step goes to, and returns the origins that must get no load.
    pub(super) fn finish_replaced_targets(&mut self, file: Fields<'n>) -> Vec<OriginPattern> {
        let ReplacedTargets { urls, is_new_one_used, has_other_origins } = &self.replaced_targets;
        // Tests may share an environment with a target, even if some of them send no web requests.
        let is_missed = *has_other_origins && !urls.is_empty();
        if let Some(node) = file.get("target")
            && !is_new_one_used
            && (is_missed || self.is_overridden(node))
            && !self.collector.has_errors()
        {
            let draft = Draft::error(node.span, "the new target has no effect: no step goes to it")
                .note("write the old server as `target` in the test, and the URLs as paths");
            self.collector.push(draft.link("the-file"));
        }

        self.replaced_origins()
    }
}

fn serves(site: &OriginPattern, origin: &OriginPattern) -> bool {
    site.is_served_at(&origin.host, origin.port)
}

fn normalized(target: &str) -> Option<String> {
    Some(Url::parse(target).ok()?.as_str().trim_end_matches('/').to_owned())
}

/// Returns all that follows the origin of an absolute URL.
fn path_of(url: &str) -> &str {
    let after_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    after_scheme.find(['/', '?']).map_or("", |start| &after_scheme[start..])
}

/// Returns the rest of a path that begins with the whole segments of `base`.
fn rest_below<'a>(path: &'a str, base: &str) -> Option<&'a str> {
    path.strip_prefix(base).filter(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
}
