//! Finds an example for each key within the examples of the reference.

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind};

use super::outline::{Page, Topic};
use crate::keys::{STEP, keys_of, section_named};
use crate::validation::has_form;
use crate::yaml::{self, Node};

/// The part of a test file that an example shows.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    Steps,
    Workflow,
    TopLevel,
}

impl Scope {
    pub(super) fn of(example: &str) -> Self {
        if example.starts_with("- ") {
            Self::Steps
        } else if has_outer_key(example, "load") || has_outer_key(example, "steps") {
            Self::Workflow
        } else {
            Self::TopLevel
        }
    }

    fn kind(self) -> Kind {
        match self {
            Self::Steps => Kind::List(&Kind::Section("step")),
            Self::Workflow => Kind::Section("workflow"),
            Self::TopLevel => Kind::Section("test"),
        }
    }
}

/// Returns whether an example has this key on a line without indentation.
pub(super) fn has_outer_key(example: &str, name: &str) -> bool {
    example.lines().any(|line| line.split_once(':').is_some_and(|(key, _)| key == name))
}

/// The lines of an example that use one key.
struct Excerpt {
    /// The heading of the topic that contains the example.
    heading: &'static str,
    section: &'static str,
    key: &'static str,
    text: String,
}

/// Every use of a key in the examples, in reading order.
pub(super) struct Excerpts(Vec<Excerpt>);

impl Excerpts {
    pub(super) fn collect(protocols: Registry, pages: &[Page]) -> Self {
        let mut found = Vec::new();
        for topic in pages.iter().flat_map(|page| &page.topics) {
            for example in &topic.examples {
                // The examples are built in, and the test that compiles them reports syntax errors.
                let Ok(root) = yaml::parse(0, example) else { continue };

                let mut walker =
                    Walker { protocols, heading: topic.heading, example, found: &mut found };
                walker.visit_value(&root, &Scope::of(example).kind());
            }
        }
        Self(found)
    }

    /// Returns the shortest use of a key in its own topic, or else its first use in any topic.
    pub(super) fn best_for(&self, topic: &Topic, key: &Key) -> Option<&str> {
        let uses: Vec<&Excerpt> = self
            .0
            .iter()
            .filter(|excerpt| excerpt.key == key.name && topic.describes(excerpt.section))
            .collect();

        let in_topic = uses.iter().copied().filter(|excerpt| excerpt.heading == topic.heading);
        let shortest = in_topic.min_by_key(|excerpt| excerpt.text.lines().count());
        shortest.or(uses.first().copied()).map(|excerpt| excerpt.text.as_str())
    }
}

/// Follows the table of keys through one example, because many sections have keys of the same name.
struct Walker<'a> {
    protocols: Registry,
    heading: &'static str,
    example: &'a str,
    found: &'a mut Vec<Excerpt>,
}

impl Walker<'_> {
    fn visit_value(&mut self, node: &Node, kind: &Kind) {
        match (kind, &node.kind) {
            (Kind::Section(name), yaml::Kind::Map(entries)) => self.visit_section(name, entries),
            (Kind::List(item_kind), yaml::Kind::List(items)) => {
                for item in items {
                    self.visit_value(item, item_kind);
                }
            }
            (Kind::Map(value_kind), yaml::Kind::Map(entries)) => {
                for (_, value) in entries {
                    self.visit_value(value, value_kind);
                }
            }
            (Kind::OneOf(kinds), _) => {
                if let Some(kind) = kinds.iter().find(|kind| has_form(kind, node)) {
                    self.visit_value(node, kind);
                }
            }
            _ => {}
        }
    }

    fn visit_section(&mut self, section_name: &str, entries: &[(Node, Node)]) {
        let section = section_named(self.protocols, section_name);
        let Some((first_name, _)) = entries.first() else { return };

        for (name, value) in entries {
            let mut keys = keys_of(self.protocols, section);
            let Some(key) = keys.find(|key| name.as_text() == Some(key.name)) else { continue };

            // An option of a step makes little sense without the action, so show the whole step.
            let start = if section.name == STEP.name {
                (first_name.span.start as usize).saturating_sub("- ".len())
            } else {
                name.span.start as usize
            };
            if let Some(text) = block_at(self.example, start) {
                let heading = self.heading;
                self.found.push(Excerpt { heading, section: section.name, key: key.name, text });
            }

            self.visit_value(value, &key.kind);
        }
    }
}

/// Returns the key or list item at a byte offset, with the lines that are nested below it.
/// Returns `None` within `{…}`, where lines do not show the structure.
fn block_at(example: &str, start: usize) -> Option<String> {
    let (before, rest) = example.split_at_checked(start)?;
    let margin = before.rsplit('\n').next()?;
    if rest.starts_with('{') || !margin.chars().all(|c| c == ' ' || c == '-') {
        return None;
    }

    let indentation = " ".repeat(margin.len());
    let mut lines = rest.lines();
    let mut block = vec![lines.next()?];
    let unindented = lines.map_while(|line| line.strip_prefix(indentation.as_str()));
    block.extend(unindented.take_while(|line| line.starts_with(' ')));
    Some(block.join("\n"))
}
