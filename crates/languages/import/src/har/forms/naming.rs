//! Derives the names of steps from buttons and page titles, without the recorded user's own text.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::Document;

use crate::har::request::ROUTE_PARAMETERS;
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::text::Slot;

const NAME_WORDS_MAX: usize = 4;
const NAME_CHARS_MAX: usize = 40;
/// A value is recognized by this many of its first words, because titles shorten long values.
const PHRASE_WORDS_MAX: usize = 3;
/// These characters separate the parts of a title, as does a hyphen between spaces.
const TITLE_SEPARATORS: [char; 9] = ['|', '·', '•', '–', '—', '‹', '›', '«', '»'];

/// The values that the user may have entered so far, such as the name of the account.
#[derive(Default)]
pub(super) struct UserText {
    phrases: BTreeSet<Vec<String>>,
}

impl UserText {
    /// Remembers the values that a request sends. The request does not change.
    pub(super) fn add_values_of(&mut self, request: &mut Request) {
        request.visit_texts(&mut |slot, name, text| {
            let is_entered = !matches!(slot, Slot::Url | Slot::Header) || name == "user";
            if is_entered && !ROUTE_PARAMETERS.contains(&name) {
                // Pages often show an email address without its domain.
                let value = text.literal_prefix().split('@').next().unwrap_or_default();
                self.phrases.insert(words(value).take(PHRASE_WORDS_MAX).collect());
            }
        });
    }

    pub(super) fn occurs_in(&self, text: &str) -> bool {
        let words: Vec<String> = words(text).collect();
        (0..words.len()).any(|start| self.is_at_start_of(&words[start..]))
    }

    /// Returns the first words of a text, up to any number or text of the user.
    pub(super) fn short_name(&self, text: &str) -> Option<String> {
        let words: Vec<String> = words(text).take(NAME_WORDS_MAX + PHRASE_WORDS_MAX).collect();
        let length = (0..words.len().min(NAME_WORDS_MAX))
            .take_while(|&start| {
                !words[start].contains(char::is_numeric) && !self.is_at_start_of(&words[start..])
            })
            .count();

        let name = join_words(&words[..length], text);
        (1..=NAME_CHARS_MAX).contains(&name.chars().count()).then_some(name)
    }

    fn is_at_start_of(&self, words: &[String]) -> bool {
        (1..=words.len().min(PHRASE_WORDS_MAX)).any(|end| self.phrases.contains(&words[..end]))
    }
}

/// The titles of the pages that the user opened, without the site's name, by exchange index.
pub(super) struct Titles(BTreeMap<usize, String>);

impl Titles {
    pub(super) fn of(exchanges: &[Exchange<'_>]) -> Self {
        let titles: Vec<Vec<String>> = exchanges.iter().map(title_parts).collect();

        let mut all_urls = BTreeSet::new();
        let mut urls_by_part = BTreeMap::<&String, BTreeSet<&str>>::new();
        for (exchange, parts) in exchanges.iter().zip(&titles) {
            for part in parts {
                all_urls.insert(exchange.url());
                urls_by_part.entry(part).or_default().insert(exchange.url());
            }
        }

        // A part that most pages share is the name of the site, at either end of the title.
        let urls_max = (all_urls.len() / 2).max(1);
        let mut subjects = BTreeMap::new();
        for (index, parts) in titles.iter().enumerate() {
            if !exchanges[index].is_mutation()
                && let Some(part) = parts.iter().find(|part| urls_by_part[part].len() <= urls_max)
            {
                subjects.insert(index, part.clone());
            }
        }
        Self(subjects)
    }

    pub(super) fn subject(&self, index: usize, user_text: &UserText) -> Option<String> {
        user_text.short_name(self.0.get(&index)?)
    }
}

fn title_parts(exchange: &Exchange<'_>) -> Vec<String> {
    let title = title_of(exchange).unwrap_or_default().replace(" - ", "|").replace(" :: ", "|");
    let parts = title.split(TITLE_SEPARATORS).map(str::trim);
    parts.filter(|part| !part.is_empty()).map(str::to_owned).collect()
}

fn title_of(exchange: &Exchange<'_>) -> Option<String> {
    if !exchange.is_page() {
        return None;
    }
    let (head, _rest) = exchange.text.split_once("</title>")?;
    Document::parse(&format!("{head}</title>")).ok()?.title()
}

/// Joins the first words of a text with spaces, except at an apostrophe: "Don't go" gives
/// `dont go`. [`words`] splits there, so that it finds the user's name in "Ann's page".
fn join_words(words: &[String], text: &str) -> String {
    let text = text.to_lowercase().replace('’', "'");
    let mut name = words.first().cloned().unwrap_or_default();

    for (previous, word) in words.iter().zip(words.iter().skip(1)) {
        if !text.contains(&format!("{previous}'{word}")) {
            name.push(' ');
        }
        name.push_str(word);
    }
    name
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
}
