//! `hyperscale reference`: the manual of test files.

use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::{ReferencePage, ReferenceTopic};

use crate::console::print::print;

/// Flags of `reference`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale reference | less
  hyperscale reference load")]
pub(crate) struct ReferenceArgs {
    /// The topic or key to explain, such as load, thresholds, or kafka. Omit it to print the whole
    /// reference
    pub(crate) topic: Option<String>,
}

/// Prints the reference of test files, or the topics that match the argument.
pub(crate) fn reference(args: &ReferenceArgs) -> Result<Exit, Failure> {
    let pages = hyperscale_yaml::reference(hyperscale_protocols::ALL);
    let Some(query) = &args.topic else {
        let texts: Vec<String> = pages.iter().map(ReferencePage::markdown).collect();
        print(&texts.join("\n\n"))?;
        return Ok(Exit::Passed);
    };

    let found = find_topics(&pages, query);
    if found.is_empty() {
        let names: Vec<&str> = all_topics(&pages).map(|topic| topic.name.as_str()).collect();
        let message = format!("unknown topic `{query}`; expected one of {}", names.join(", "));
        return Err(Failure::new(Exit::Invalid, message));
    }

    let texts: Vec<&str> = found.iter().map(|topic| topic.markdown.as_str()).collect();
    print(&texts.join("\n\n"))?;
    Ok(Exit::Passed)
}

fn all_topics(pages: &[ReferencePage]) -> impl Iterator<Item = &ReferenceTopic> {
    pages.iter().flat_map(|page| &page.topics)
}

/// Finds topics by their name, or else by their page, a word of their name, or one of their entries.
fn find_topics<'p>(pages: &'p [ReferencePage], query: &str) -> Vec<&'p ReferenceTopic> {
    // A topic's name is its heading as a link target, such as `each-vu`. Its anchor is the name
    // that error messages use, and several topics can share one.
    let wanted = query.to_lowercase().replace([' ', '_'], "-").replace('.', "");
    let by_name: Vec<&ReferenceTopic> = all_topics(pages)
        .filter(|topic| topic.name == wanted || topic.anchor == Some(wanted.as_str()))
        .collect();
    if !by_name.is_empty() {
        return by_name;
    }

    if let Some(page) = pages.iter().find(|page| page.name == query) {
        return page.topics.iter().collect();
    }

    let is_wanted = |word: &str| word.trim_end_matches('s') == wanted.trim_end_matches('s');
    let by_word: Vec<&ReferenceTopic> =
        all_topics(pages).filter(|topic| topic.name.split('-').any(is_wanted)).collect();
    if !by_word.is_empty() {
        return by_word;
    }

    // Executors, metrics, and functions are rows of tables.
    let row = format!("\n| `{query}`");
    all_topics(pages)
        .filter(|topic| topic.keys.contains(&query) || topic.markdown.contains(&row))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_found_by_its_title_its_page_a_word_or_an_entry() {
        let pages = hyperscale_yaml::reference(hyperscale_protocols::ALL);
        let cases = [
            ("setup", "setup-and-teardown"),
            ("teardown", "setup-and-teardown"),
            ("rendezvous", "rendezvous"),
            ("each_vu", "each-vu"),
            ("Threshold", "thresholds"),
            ("start_vus", "load"),
            ("ramping-vus", "load"),
            ("uuid", "expressions"),
            ("llm", "language-models"),
            // Errors in URLs and bodies also refer to `steps`.
            ("steps", "steps requests request-bodies"),
        ];

        for (query, expected) in cases {
            let found = find_topics(&pages, query);

            let names: Vec<&str> = found.iter().map(|topic| topic.name.as_str()).collect();
            assert_eq!(names.join(" "), expected, "{query}");
        }
    }
}
