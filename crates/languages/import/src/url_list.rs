//! Reads a file with one URL in each line, for both `hyperscale run` and an import.
//!
//! The URLs become a table, and the test has one step, which sends them in order. That step takes
//! its name from the table, so that URLs which differ only in an ID are counted together.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use url::{Position, Url};

use crate::masking::has_credential;
use crate::model::Test;
use crate::names::path_pattern;
use crate::origin::{DEFAULT_TARGET, note_other_origin};
use crate::step::Step;
use crate::yaml::Yaml;

/// Lets a path be normalized like a URL. It never reaches a test.
const NO_ORIGIN: &str = "http://no-origin.invalid";
/// The titles that a spreadsheet may have above the URLs.
const TITLES: [&str; 6] = ["url", "urls", "uri", "path", "link", "address"];

/// Why a list of URLs cannot be used. The messages omit the line, which may contain a token.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum UrlListError {
    #[error("it has no URLs")]
    Empty,
    #[error("line {line} is not a URL; begin it with http://, https://, or / for a path")]
    NoUrl { line: usize },
    #[error("line {line} has an invalid URL: {cause}")]
    Invalid { line: usize, cause: url::ParseError },
    #[error("line {line} has more text after its URL; write a space within a URL as %20")]
    TrailingText { line: usize },
    #[error(
        "line {line} seems to have another column after its URL; remove that column, or put the \
         line in double quotes if all of it is the URL"
    )]
    SecondColumn { line: usize },
    #[error(
        "line {line} has credentials in its URL; remove them, and send them with --auth or `auth`"
    )]
    Credentials { line: usize },
}

/// The requests of a file, in order.
#[derive(Debug)]
pub struct UrlList {
    requests: Vec<ListedRequest>,
    /// The origin of the most URLs, unless the file has only paths.
    pub target: Option<String>,
}

#[derive(Debug)]
struct ListedRequest {
    method: Option<String>,
    /// It is empty for a path.
    origin: String,
    /// It includes the query.
    path: String,
}

impl UrlList {
    /// Whether a text begins like a list of URLs.
    #[must_use]
    pub fn recognizes(text: &str) -> bool {
        entries(text).next().is_some_and(|(line, entry)| {
            let entry = unquoted(entry);
            let (_, url) = split_method(entry);
            let is_absolute = url.starts_with("http://") || url.starts_with("https://");
            is_absolute || ListedRequest::parse(entry, line).is_ok()
        })
    }

    /// Reads lines such as `http://shop.test/cart`, `/cart`, and `POST /cart`.
    ///
    /// # Errors
    ///
    /// If a line is neither a request, a comment, nor blank.
    pub fn parse(text: &str) -> Result<Self, UrlListError> {
        if let Some(line) = line_with_second_column(text) {
            return Err(UrlListError::SecondColumn { line });
        }

        let requests =
            entries(text).map(|(line, entry)| ListedRequest::parse(unquoted(entry), line));
        let mut list = Self { requests: requests.collect::<Result<_, _>>()?, target: None };
        if list.requests.is_empty() {
            return Err(UrlListError::Empty);
        }

        let first = list.first_origin();
        let rank = |&(origin, count): &(&str, usize)| Reverse((count, Some(origin) == first));
        let most_common = list.origins().into_iter().min_by_key(rank);
        list.target = most_common.map(|(origin, _)| origin.to_owned());
        Ok(list)
    }

    fn first_origin(&self) -> Option<&str> {
        self.requests
            .iter()
            .map(|request| request.origin.as_str())
            .find(|origin| !origin.is_empty())
    }

    /// Whether the first absolute URL has the origin of the target.
    #[must_use]
    pub fn begins_with_target(&self) -> bool {
        self.first_origin() == self.target.as_deref()
    }

    /// Whether any line is a path, which needs a target.
    #[must_use]
    pub fn has_paths(&self) -> bool {
        self.requests.iter().any(|request| request.origin.is_empty())
    }

    /// Counts the requests to each origin.
    #[must_use]
    pub fn origins(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for request in self.requests.iter().filter(|request| !request.origin.is_empty()) {
            *counts.entry(request.origin.as_str()).or_default() += 1;
        }
        counts
    }

    /// Returns CSV with the columns `name`, `method`, and `url`. The URLs of the target are paths.
    #[must_use]
    pub fn to_table(&self, default_method: &str) -> String {
        let mut table = "name,method,url\n".to_owned();
        for ListedRequest { method, origin, path } in &self.requests {
            let method = method.as_deref().unwrap_or(default_method);
            let origin = if self.target.as_ref() == Some(origin) { "" } else { origin };
            // Parsing has percent-encoded the quotes of a path, but not those of a host.
            let origin = origin.replace('"', "\"\"");
            let host = origin.split_once("://").map_or("", |(_, host)| host);

            table +=
                &format!("\"{method} {host}{}\",{method},\"{origin}{path}\"\n", path_pattern(path));
        }
        table
    }
}

impl ListedRequest {
    fn parse(entry: &str, line: usize) -> Result<Self, UrlListError> {
        let (method, text) = split_method(entry);
        let is_path = text.starts_with('/') && !text.starts_with("//");
        let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
        if !is_path && !matches!(scheme.as_deref(), Some("http" | "https")) {
            return Err(UrlListError::NoUrl { line });
        }
        if text.contains(char::is_whitespace) {
            return Err(UrlListError::TrailingText { line });
        }

        let url = Url::parse(&format!("{}{text}", if is_path { NO_ORIGIN } else { "" }));
        let url = url.map_err(|cause| UrlListError::Invalid { line, cause })?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(UrlListError::Credentials { line });
        }

        Ok(Self {
            method: method.map(str::to_ascii_uppercase),
            origin: if is_path { String::new() } else { url.origin().ascii_serialization() },
            path: url[Position::BeforePath..Position::AfterQuery].to_owned(),
        })
    }
}

/// Returns the lines that should be requests, with their numbers.
fn entries(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_title = |entry| TITLES.iter().any(|title| title.eq_ignore_ascii_case(unquoted(entry)));
    let is_blank = |entry| unquoted(entry).is_empty() || unquoted(entry).starts_with('#');

    let lines = (1..).zip(text.lines().map(str::trim));
    lines.filter(move |(_, entry)| !is_blank(entry)).skip_while(move |(_, entry)| is_title(entry))
}

/// Finds a line that ends in a further cell of a spreadsheet, such as a number of visits. A URL can
/// contain commas too, so text counts only if every line ends in it.
fn line_with_second_column(text: &str) -> Option<usize> {
    let is_table = entries(text).all(|(_, entry)| last_cell(entry).is_some());

    let found = entries(text).find(|(_, entry)| {
        let is_number = |cell: &str| cell.chars().all(|c| c.is_ascii_digit() || c == '.');
        let has_quoted_cells = ["\",", "\";"].iter().any(|end| entry.contains(end));
        is_table
            || (entry.starts_with('"') && has_quoted_cells)
            || (!entry.contains('?') && last_cell(entry).is_some_and(is_number))
    });
    found.map(|(line, _)| line)
}

/// The text after the last delimiter of an unquoted line, unless it plainly continues the URL.
fn last_cell(entry: &str) -> Option<&str> {
    let (_, cell) = entry.rsplit_once([',', ';']).filter(|_| !entry.starts_with('"'))?;
    (!cell.contains(['/', '?', '&', '='])).then_some(cell)
}

/// A spreadsheet puts quotes around a URL with a comma.
fn unquoted(line: &str) -> &str {
    line.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(line)
}

fn split_method(entry: &str) -> (Option<&str>, &str) {
    // Any other word in lower case, such as `curl`, is not meant as a method.
    let is_method = |word: &str| {
        word.bytes().all(|byte| byte.is_ascii_uppercase())
            || ["get", "head", "post", "put", "patch", "delete", "options"]
                .contains(&&*word.to_ascii_lowercase())
    };
    match entry.split_once(char::is_whitespace) {
        Some((method, url)) if is_method(method) => (Some(method), url.trim_start()),
        _ => (None, entry),
    }
}

/// Adds the table and the step for a list to a test, and chooses its target.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), UrlListError> {
    let list = UrlList::parse(text)?;
    test.report.requests.found = list.requests.len();
    test.report.requests.translated = list.requests.len();

    let target = test.options.target.or(list.target.as_deref());
    if target.is_none() {
        let note = format!("the file has only paths, so they go to {DEFAULT_TARGET}; use --target");
        test.report.note_target("", &note);
    }
    target.unwrap_or(DEFAULT_TARGET).trim_end_matches('/').clone_into(&mut test.target);
    for origin in list.origins().into_keys().filter(|origin| list.target.as_deref() != Some(origin))
    {
        note_other_origin(test, origin, "requests also go to another origin than the target");
    }

    // Each URL may have a token of its own, so the whole table is kept like a secret.
    let table = list.to_table("GET");
    let file = if list.requests.iter().any(|request| has_credential(&request.path)) {
        let path = test.secret_path("urls.csv");
        test.report
            .remark(&path, "the URLs contain credentials, so they are saved with the secrets");
        test.private_files.insert(path.clone(), table);
        path
    } else {
        test.add_file("urls.csv", table.into_bytes())
    };
    let source = Yaml::map([("csv", Yaml::path(&file)), ("delimiter", Yaml::literal(","))]);
    test.data.push((test.names.unique("urls", '_'), source));

    let column = |name: &str| Yaml::Text(format!("${{urls.{name}}}"));
    let mut methods = list.requests.iter().filter_map(|request| request.method.as_deref());
    let has_only_get = methods.all(|method| method == "GET");
    let request = if has_only_get {
        ("get", column("url"))
    } else {
        ("http", Yaml::map([("method", column("method")), ("url", column("url"))]))
    };
    let step = Step::Verbatim(vec![("name", column("name")), request]);
    test.workflows.push(crate::model::Workflow::single_iteration("main", vec![step]));
    test.report.remark("", "each iteration sends the next URL, so set a load such as `rate: 50/s`");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_that_differ_only_in_an_id_have_the_same_name() {
        let text = "\
URL
# The shop
http://shop.test/items/138
  \"http://shop.test/items/7?tags=a,b#top\"

post /users/5f0c9e4a-6f0e-4c53-9d0a-3f1d2b7c8e91/orders
HTTPS://cdn.test:8443/é\".png
";

        let list = UrlList::parse(text).unwrap();

        assert_eq!(list.target.as_deref(), Some("http://shop.test"));
        assert_eq!(
            list.to_table("GET"),
            r#"name,method,url
"GET /items/:id",GET,"/items/138"
"GET /items/:id",GET,"/items/7?tags=a,b"
"POST /users/:id/orders",POST,"/users/5f0c9e4a-6f0e-4c53-9d0a-3f1d2b7c8e91/orders"
"GET cdn.test:8443/%C3%A9%22.png",GET,"https://cdn.test:8443/%C3%A9%22.png"
"#
        );
    }

    #[test]
    fn a_line_that_is_no_request_is_refused_without_showing_it() {
        let cases = [
            ("shop.test/secret", "line 2 is not a URL"),
            ("ftp://shop.test/secret", "line 2 is not a URL"),
            ("http://shop.test/a POST secret", "line 2 has more text"),
            ("http://ann:secret@shop.test/", "line 2 has credentials"),
            ("http://shop.test:secret/", "line 2 has an invalid URL"),
        ];
        for (line, start) in cases {
            let message = UrlList::parse(&format!("/a\n{line}")).unwrap_err().to_string();
            assert!(message.starts_with(start) && !message.contains("secret"), "{message}");
        }
    }

    #[test]
    fn a_second_column_is_not_taken_for_a_part_of_the_url() {
        let tables = [
            ("http://shop.test/a,120", 1),
            ("/a\n/b;120", 2),
            ("/a?page=1,home\n/b,cart", 1),
            ("/a\n\"/b\",\"120\"", 2),
        ];
        for (text, expected) in tables {
            let error = UrlList::parse(text).unwrap_err();
            assert!(
                matches!(error, UrlListError::SecondColumn { line } if line == expected),
                "{text}"
            );
        }

        for text in ["\"/a,120\"", "/a\n/b?ids=1,2", "/a;jsessionid=1", "/w_1,h_2/a.png"] {
            UrlList::parse(text).unwrap();
        }
    }

    #[test]
    fn a_quote_in_a_host_does_not_break_the_table() {
        let table = UrlList::parse("http://a/\nhttp://b\"c/").unwrap().to_table("GET");

        assert!(table.ends_with("\"GET b\"\"c/\",GET,\"http://b\"\"c/\"\n"), "{table}");
    }

    #[test]
    fn other_formats_are_not_taken_for_a_list() {
        for text in [
            "target: http://shop.test",
            "GET /a HTTP/1.1 200",
            "/usr/bin/curl http://a",
            "// k6",
            "",
        ] {
            assert!(!UrlList::recognizes(text), "{text}");
        }
    }
}
