//! Extracts the title and visible text of an HTML page, for failure reports.

use hyperscale_document::html;
use hyperscale_document::html::Data;
use hyperscale_plan::Secrets;

use crate::kept::KeptResponse;
use crate::view::readable_body;

/// Only this much markup is searched for text.
const MARKUP_BYTES_MAX: usize = 256 << 10;
/// Elements whose content is invisible, or the same on every page.
const HIDDEN: [&str; 7] = ["script", "style", "template", "noscript", "svg", "nav", "select"];
/// Elements that do not start a line.
const INLINE: [&str; 14] = [
    "a", "abbr", "b", "code", "em", "font", "i", "mark", "small", "span", "strong", "sub", "sup",
    "u",
];

/// The text of a response, without secrets and in at most `max` bytes; `None` if it is not HTML or
/// has no text.
#[must_use]
pub fn page_text(kept: &KeptResponse, secrets: &Secrets, max: usize) -> Option<String> {
    let content_type = kept.header("content-type")?.to_ascii_lowercase();
    if !content_type.starts_with("text/html") && !content_type.starts_with("application/xhtml") {
        return None;
    }

    let (body, is_whole) = readable_body(kept);
    // Drop the last byte of a truncated body, so that masking expects a partial secret there.
    let is_whole = is_whole && kept.size <= kept.body.len() as u64;
    let length_max = if is_whole { usize::MAX } else { body.len().saturating_sub(1) };

    // Mask twice: removing markup can break a secret up, and can also assemble one.
    let text = visible_text(&secrets.mask_truncated(&body, length_max.min(MARKUP_BYTES_MAX)));
    if text.is_empty() {
        return None;
    }
    Some(secrets.mask_truncated(format!("[text of the HTML page]\n{text}").as_bytes(), max))
}

/// A line for the title and for each block of text. Unlike `HIDDEN` elements, those that only CSS
/// hides are included.
fn visible_text(markup: &str) -> String {
    // If the tree becomes too large or too deep, only the start of the page is parsed.
    let tree = html::parse(markup, &mut html::is_within_limits);
    let mut text = String::new();

    // The tree is traversed depth first from its root, node 0. `None` marks the end of a block.
    let mut stack = vec![Some(0)];
    while let Some(next) = stack.pop() {
        let Some(node) = next else {
            text.push('\n');
            continue;
        };
        if let Data::Text(content) = tree.data(node) {
            text.extend(content.chars().map(|c| if c.is_control() { ' ' } else { c }));
            continue;
        }

        if tree.is_element(node) && !INLINE.contains(&tree.name(node)) {
            text.push('\n');
            stack.push(None);
        }
        if !HIDDEN.contains(&tree.name(node)) {
            // The children are reversed, so that they are popped in document order.
            let first = stack.len();
            stack.extend(tree.children(node).map(Some));
            stack[first..].reverse();
        }
    }

    collapse_whitespace(&text)
}

/// Removes empty lines, and leaves single spaces between words.
fn collapse_whitespace(text: &str) -> String {
    let lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_page_is_its_title_and_its_text() {
        let page = "<!DOCTYPE html><HTML><head><title>Sign in &amp; go</title>\n<style>p > a {}</style>\
            <script>if (a<b) x('<p>no</p>')</SCRIPT></head><body><nav><a>Home</a></nav><!-- <p>no -->\
            <svg/><p title=\"a > b\">This <b>field</b>\n  is required&#x2e;</p><li>1 < 2 &foo; &#233;";

        assert_eq!(visible_text(page), "Sign in & go\nThis field is required.\n1 < 2 &foo; é");
    }

    #[test]
    fn secrets_stay_masked_whatever_markup_does_to_them() {
        let named = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let secrets = Secrets([("a", "first  half<b>x"), ("b", "second-secret")].map(named).into());
        let kept = KeptResponse {
            head: b"HTTP/1.1 403 Forbidden\r\ncontent-type: text/html\r\n\r\n".to_vec(),
            body: b"<p>Denied: first  half<b>x and second-<i>secret</i>".to_vec(),
            ..KeptResponse::default()
        };

        let text = page_text(&kept, &secrets, 200).unwrap();

        assert!(
            text.contains("Denied") && !text.contains("half") && !text.contains("second"),
            "{text}"
        );
    }

    proptest! {
        #[cfg(feature = "slow-tests")]
        #[test]
        fn no_markup_makes_it_panic_or_grow(
            html in "(<|>|</|<!--|-->|script|nav|p|=|\"|&|#|x|;|[0-9]|é|İ| |\\PC){0,60}",
        ) {
            prop_assert!(visible_text(&html).len() <= html.len());
        }
    }
}
