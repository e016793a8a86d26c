//! Generates the reference of test files, for the manual and for `hyperscale reference`.
//!
//! The tables of keys provide the purpose of each section, and the type, default, and description of
//! each key. The files in `reference/pages` arrange the sections, and add examples and rules. The
//! `outline` module describes their format. Each key is shown with an excerpt from those examples.

mod examples;
mod outline;
mod schema;
mod tables;
#[cfg(test)]
mod tests;
mod wording;

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Section};

use examples::Excerpts;
use outline::{Page, Topic};
pub use schema::json_schema;
use wording::{indent, sections_in, sentence, slug, type_name};

/// One page of the reference.
#[derive(Debug)]
pub struct ReferencePage {
    /// The page's file name in the manual, without the extension.
    pub name: &'static str,
    /// The title and the text before the first topic, in Markdown.
    pub introduction: String,
    /// The topics, in reading order.
    pub topics: Vec<ReferenceTopic>,
}

impl ReferencePage {
    /// Returns the whole page in Markdown, without a final line break.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut parts = vec![self.introduction.as_str()];
        parts.extend(self.topics.iter().map(|topic| topic.markdown.as_str()));
        parts.join("\n\n")
    }
}

/// A part of a page that `hyperscale reference` can print separately.
#[derive(Debug)]
pub struct ReferenceTopic {
    /// The heading as a link target, such as `each-vu`.
    pub name: String,
    /// The name by which error messages refer to the topic's keys. Several topics can share it.
    pub anchor: Option<&'static str>,
    /// The names of the keys that the topic describes.
    pub keys: Vec<&'static str>,
    /// The text, starting with the heading.
    pub markdown: String,
}

/// Returns all pages of the reference, in reading order.
#[must_use]
pub fn reference(protocols: Registry) -> Vec<ReferencePage> {
    let pages = outline::pages(protocols);
    let excerpts = Excerpts::collect(protocols, &pages);

    let renderer = Renderer { protocols, pages: &pages, excerpts };
    pages.iter().map(|page| renderer.render_page(page)).collect()
}

struct Renderer<'a> {
    protocols: Registry,
    pages: &'a [Page],
    excerpts: Excerpts,
}

impl Renderer<'_> {
    fn render_page(&self, page: &Page) -> ReferencePage {
        ReferencePage {
            name: page.name,
            introduction: tables::expand(self.protocols, page.introduction.trim()),
            topics: page.topics.iter().map(|topic| self.render_topic(topic)).collect(),
        }
    }

    /// Renders a topic. The first paragraph of its section's description states the purpose, and
    /// precedes the examples in the topic's body. Any further paragraphs are rules, and follow
    /// them. A section is the table of keys for one kind of mapping, such as `load`.
    fn render_topic(&self, topic: &Topic) -> ReferenceTopic {
        let (purpose, rules) = topic.doc.split_once("\n\n").unwrap_or((topic.doc, ""));
        let mut parts = vec![
            format!("## {}", topic.heading),
            purpose.trim().to_owned(),
            // This replaces lines such as `{{functions}}` with generated tables.
            tables::expand(self.protocols, topic.body.trim()),
            rules.trim().to_owned(),
        ];
        parts.retain(|part| !part.is_empty());

        if let Some(section) = topic.section
            && !topic.keys.is_empty()
        {
            parts.push("### Keys".to_owned());
            parts.extend(topic.keys.iter().map(|key| self.render_key(topic, section, key)));
        }

        if let Some(spec) = topic.protocol {
            parts.push("### Metrics".to_owned());
            parts.push(tables::protocol_metrics(spec));
        }

        ReferenceTopic {
            name: slug(topic.heading),
            anchor: topic.section.map(|section| section.anchor),
            keys: topic.keys.iter().map(|key| key.name).collect(),
            markdown: parts.join("\n\n"),
        }
    }

    /// Renders a key as a list item. A table would have no room for examples, and a heading for each
    /// key would push the guides out of the site's search results.
    fn render_key(&self, topic: &Topic, section: &Section, key: &Key) -> String {
        let mut title = format!("**`{}`** ({})", key.name, type_name(&key.kind));
        if section.required.contains(&key.name) {
            title.push_str(". Required.");
        } else if !key.default.is_empty() {
            title = format!("{title}. Default: {}", sentence(key.default));
        }

        let mut text = sentence(key.doc);
        let links: Vec<String> =
            sections_in(&key.kind).into_iter().filter_map(|name| self.link_to(name)).collect();
        if !links.is_empty() {
            text = format!("{text} See {}.", links.join(" and "));
        }

        if let Some(example) = self.excerpts.best_for(topic, key) {
            text = format!("{text}\n\n```yaml\n{example}\n```");
        }
        format!("- {title}\n\n{}", indent(&text, 2))
    }

    fn link_to(&self, section_name: &str) -> Option<String> {
        self.pages.iter().find_map(|page| {
            let topic = page.topics.iter().find(|topic| topic.describes(section_name))?;
            Some(format!("[{}]({}.md#{})", topic.heading, page.name, slug(topic.heading)))
        })
    }
}
