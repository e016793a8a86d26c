//! Reads the files in `pages`, which arrange the reference into pages and topics.
//!
//! The files are Markdown, with these additions:
//!
//! - The heading `## {{load}}` starts the topic of the section `load`. The heading, the purpose, and
//!   the keys come from the section's table.
//! - The line `{{step keys}} get post` moves these keys of a step into the current topic.
//! - A line such as `{{functions}}` inserts one of the tables in the `tables` module.
//! - A `yaml` block in a topic is an example. A `yaml hidden` block is not shown as a whole, but
//!   provides examples for single keys.

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Section, Spec};

use crate::keys::{STEP, keys_of, sections};

/// The name and the source of each page, except the pages of protocols.
const SOURCES: [(&str, &str); 9] = [
    ("README", include_str!("pages/README.md.in")),
    ("load", include_str!("pages/load.md.in")),
    ("steps", include_str!("pages/steps.md.in")),
    ("requests", include_str!("pages/requests.md.in")),
    ("data", include_str!("pages/data.md.in")),
    ("thresholds", include_str!("pages/thresholds.md.in")),
    ("settings", include_str!("pages/settings.md.in")),
    ("outputs", include_str!("pages/outputs.md.in")),
    ("expressions", include_str!("pages/expressions.md.in")),
];

const PROTOCOLS_SOURCE: &str = include_str!("pages/protocols.md.in");

pub(super) struct Page {
    pub(super) name: &'static str,
    pub(super) introduction: String,
    pub(super) topics: Vec<Topic>,
}

#[derive(Clone, Default)]
pub(super) struct Topic {
    pub(super) heading: &'static str,
    /// The description from the section's table, if the topic introduces a section.
    pub(super) doc: &'static str,
    /// The section that `keys` belong to.
    pub(super) section: Option<&'static Section>,
    pub(super) keys: Vec<&'static Key>,
    /// The protocol whose metrics the topic lists.
    pub(super) protocol: Option<&'static Spec>,
    /// The text below the heading, without hidden examples.
    pub(super) body: String,
    /// Both the visible and the hidden examples.
    pub(super) examples: Vec<String>,
}

impl Topic {
    fn new(protocols: Registry, heading: &'static str) -> Self {
        let name = heading.strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
        let Some(section) = sections(protocols).find(|section| Some(section.name) == name) else {
            return Self { heading, ..Self::default() };
        };

        Self {
            heading: section.heading,
            doc: section.doc,
            section: Some(section),
            keys: keys_of(protocols, section).collect(),
            protocol: protocols.specs().find(|spec| spec.section.name == section.name),
            ..Self::default()
        }
    }

    pub(super) fn describes(&self, section_name: &str) -> bool {
        self.section.is_some_and(|section| section.name == section_name)
    }

    fn add_step_keys(&mut self, names: &str) {
        self.section = Some(&STEP);
        for name in names.split_whitespace() {
            self.keys.extend(STEP.keys.iter().find(|key| key.name == name));
        }
    }
}

/// Returns the outline of every page, in reading order.
pub(super) fn pages(protocols: Registry) -> Vec<Page> {
    let mut pages: Vec<Page> =
        SOURCES.into_iter().map(|(name, source)| parse_page(protocols, name, source)).collect();
    remove_moved_step_keys(&mut pages);

    let protocol_topics = parse_page(protocols, "protocols", PROTOCOLS_SOURCE).topics;
    pages.extend(protocols.specs().map(|spec| protocol_page(spec, &protocol_topics)));
    pages
}

/// Splits a page into its introduction and its topics, and collects the examples of each topic.
fn parse_page(protocols: Registry, name: &'static str, source: &'static str) -> Page {
    let mut page = Page { name, introduction: String::new(), topics: Vec::new() };

    let mut lines = source.lines().peekable();
    while let Some(line) = lines.next() {
        if let Some(heading) = line.strip_prefix("## ") {
            page.topics.push(Topic::new(protocols, heading));
            continue;
        }
        let Some(topic) = page.topics.last_mut() else {
            page.introduction.extend([line, "\n"]);
            continue;
        };

        if let Some(names) = line.strip_prefix("{{step keys}}") {
            topic.add_step_keys(names);
        } else if let Some(option) = line.strip_prefix("```yaml") {
            let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            let example = block.join("\n");
            if option.trim() == "hidden" {
                // Also skip the blank line after the block, so that it leaves no gap.
                lines.next_if(|line| line.is_empty());
            } else {
                topic.body.extend(["```yaml\n", example.as_str(), "\n```\n"]);
            }
            // The reference shows each key with an excerpt from these examples.
            topic.examples.push(example);
        } else {
            topic.body.extend([line, "\n"]);
        }
    }
    page
}

/// Leaves the main topic of steps with only the keys that no other topic describes.
fn remove_moved_step_keys(pages: &mut [Page]) {
    let moved: Vec<&'static str> = pages
        .iter()
        .flat_map(|page| &page.topics)
        .filter(|topic| topic.describes(STEP.name) && topic.heading != STEP.heading)
        .flat_map(|topic| &topic.keys)
        .map(|key| key.name)
        .collect();

    for topic in pages.iter_mut().flat_map(|page| &mut page.topics) {
        if topic.heading == STEP.heading {
            topic.keys.retain(|key| !moved.contains(&key.name));
        }
    }
}

fn protocol_page(spec: &Spec, all_topics: &[Topic]) -> Page {
    let name = spec.key.name;
    let own_sections = std::iter::once(spec.section).chain(spec.subsections.iter().copied());
    let topics = own_sections
        .filter_map(|section| all_topics.iter().find(|topic| topic.describes(section.name)))
        .cloned()
        .collect();

    Page { name, introduction: format!("# Keys of the `{name}` step"), topics }
}
