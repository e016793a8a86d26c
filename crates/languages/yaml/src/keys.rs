//! The table of keys. Validation, the JSON Schema, and the reference all derive from it, so they
//! cannot disagree.
//!
//! A [`Section`] describes a mapping with known keys, such as a workflow. Each of its keys is written
//! as `key(name, kind, default, description)`, where the default is only text for the reference. The
//! kind `sub("load")` means that the value is a mapping that the section `load` describes. Protocols
//! other than HTTP bring their own sections, which the functions in this file add to ours.
//!
//! The descriptions are also the tooltips of editors, so a section only states its purpose here. Its
//! examples and detailed rules are in `reference/pages`.

mod auth;
mod control_flow;
mod data;
mod kinds;
mod lifecycle;
mod load;
mod metrics;
mod net;
mod observe;
mod output;
mod request;
mod response;
mod run;
mod sharing;
mod steps;
mod top_level;
mod workflow;

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Section};

pub(crate) use auth::AUTH;
pub(crate) use lifecycle::LIFECYCLE;
pub(crate) use load::{EXECUTORS, Executor, LOAD};
pub(crate) use response::{CAPTURE, CHECK};
pub(crate) use sharing::INCLUDE;
pub(crate) use steps::{BODIES, METHODS, RENDEZVOUS, STEP};
pub(crate) use top_level::TEST;

/// All sections, except those of protocols.
static SECTIONS: &[&Section] = &[
    &top_level::TEST,
    &sharing::INCLUDE,
    &sharing::ENVIRONMENTS,
    &top_level::ENV,
    &data::SECRET,
    &top_level::DEFAULTS,
    &net::HTTP,
    &net::NET,
    &net::BANDWIDTH,
    &net::DNS,
    &net::TLS,
    &net::CERTIFICATE,
    &auth::AUTH,
    &auth::BASIC,
    &auth::OAUTH2,
    &auth::AWS,
    &data::DATA,
    &metrics::METRIC,
    &workflow::WORKFLOW,
    &workflow::AFTER,
    &workflow::PUBLISH,
    &lifecycle::LIFECYCLE,
    &lifecycle::EACH_VU,
    &load::LOAD,
    &load::STAGE,
    &load::REPLAY,
    &steps::STEP,
    &request::HTTP_ACTION,
    &request::SUBMIT,
    &steps::PAUSE_SECTION,
    &steps::RENDEZVOUS,
    &steps::SCRIPT,
    &sharing::BLOCK,
    &control_flow::GROUP,
    &control_flow::REPEAT,
    &steps::SAVE,
    &control_flow::FOR_EACH,
    &control_flow::WHILE,
    &control_flow::ASSERT,
    &control_flow::IF,
    &control_flow::CHOICE,
    &request::GRAPHQL,
    &response::EVENTS,
    &request::PART,
    &request::UPLOADS,
    &response::CHECK,
    &response::CAPTURE,
    &response::RETRY,
    &metrics::THRESHOLD,
    &run::RUN,
    &run::BEST_EFFORT,
    &observe::OBSERVE,
    &observe::SCRAPE,
    &observe::PROMETHEUS,
    &observe::DATABASE,
    &output::OUTPUT,
    &top_level::LIMITS,
];

/// All sections, with those of protocols inserted after `step`.
pub(crate) fn sections(protocols: Registry) -> impl Iterator<Item = &'static Section> {
    let step_index = SECTIONS.iter().position(|section| section.name == STEP.name).unwrap_or(0);
    let (up_to_step, after_step) = SECTIONS.split_at(step_index + 1);

    let of_protocols = protocols
        .specs()
        .flat_map(|spec| std::iter::once(spec.section).chain(spec.subsections.iter().copied()));
    up_to_step.iter().copied().chain(of_protocols).chain(after_step.iter().copied())
}

/// Returns the section that a key's kind refers to. A test checks that all such names exist, so the
/// fallback is never used.
pub(crate) fn section_named(protocols: Registry, name: &str) -> &'static Section {
    sections(protocols).find(|section| section.name == name).unwrap_or(&TEST)
}

/// All keys that select the action of a step.
pub(crate) fn actions(protocols: Registry) -> impl Iterator<Item = &'static str> {
    steps::ACTIONS.into_iter().chain(protocols.specs().map(|spec| spec.key.name))
}

/// The keys of a section. A step also has one key for each protocol, such as `grpc`.
pub(crate) fn keys_of(
    protocols: Registry,
    section: &'static Section,
) -> impl Iterator<Item = &'static Key> {
    let protocols = if section.name == STEP.name { protocols } else { Registry(&[]) };
    section.keys.iter().chain(protocols.specs().map(|spec| &spec.key))
}

pub(crate) fn names_of(
    protocols: Registry,
    section: &'static Section,
) -> impl Iterator<Item = &'static str> {
    keys_of(protocols, section).map(|key| key.name)
}

pub(crate) fn has_key(protocols: Registry, section: &'static Section, name: &str) -> bool {
    names_of(protocols, section).any(|known| known == name)
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::spec::Kind::{self, List, Map, OneOf};
    use hyperscale_protocols::ALL;

    use super::*;

    #[test]
    fn the_table_is_consistent() {
        fn named(kind: &Kind, found: &mut Vec<&'static str>) {
            match kind {
                Kind::Section(name) => found.push(name),
                List(inner) | Map(inner) => named(inner, found),
                OneOf(kinds) => kinds.iter().for_each(|kind| named(kind, found)),
                _ => {}
            }
        }

        for section in sections(ALL) {
            for required in section.required {
                assert!(
                    has_key(ALL, section, required),
                    "{} requires an unknown {required}",
                    section.name
                );
            }
            let mut found = Vec::new();
            keys_of(ALL, section).for_each(|key| named(&key.kind, &mut found));
            for name in found {
                assert!(sections(ALL).any(|s| s.name == name), "{name} is no section");
            }
        }

        for executor in &EXECUTORS {
            assert!(load::EXECUTOR_NAMES.contains(&executor.name));
            assert!(executor.keys.iter().chain(executor.required).all(|key| LOAD.has(key)));
        }
        assert!(actions(ALL).chain(BODIES).all(|key| has_key(ALL, &STEP, key)));
    }
}
