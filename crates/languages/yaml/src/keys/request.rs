//! The keys of the mappings that describe an HTTP request or its body.

use hyperscale_protocol::spec::Kind::{File, Json, Template, Text};
use hyperscale_protocol::spec::{Section, key};

use super::kinds::HEADERS;

pub(super) static HTTP_ACTION: Section = Section {
    name: "http_action",
    heading: "Any method",
    anchor: "any-method",
    doc: "Use an `http` step to send a request whose method does not have its own key.",
    required: &["method", "url"],
    keys: &[
        key("method", Template, "", "Sets the HTTP method"),
        key(
            "url",
            Template,
            "",
            "Sets the URL. A URL that starts with `/` is relative to `target`",
        ),
    ],
};

pub(super) static SUBMIT: Section = Section {
    name: "submit",
    heading: "Forms",
    anchor: "forms",
    doc: "A `submit` step sends a form from the last HTML page as a browser would, including hidden fields such as CSRF tokens.",
    required: &["css"],
    keys: &[
        key("css", Text, "", "Finds the form, or the button to press, with a CSS selector"),
        key(
            "add",
            HEADERS,
            "",
            "Adds fields that the form does not contain, such as fields that the page's JavaScript would create",
        ),
    ],
};

pub(super) static GRAPHQL: Section = Section {
    name: "graphql",
    heading: "GraphQL",
    anchor: "graphql",
    doc: "Add `graphql` to a POST request to send a GraphQL operation, and to detect errors in its response.",
    required: &["query"],
    keys: &[
        key(
            "query",
            Template,
            "",
            "Contains the query, mutation, or subscription. Placeholders are inserted without escaping, so prefer `variables` for values",
        ),
        key("variables", Json, "", "Sets the variables of the operation"),
        key(
            "operation",
            Text,
            "",
            "Names the operation to run if the query defines several operations",
        ),
    ],
};

pub(super) static PART: Section = Section {
    name: "part",
    heading: "Parts",
    anchor: "parts",
    doc: "A part is one field of a `multipart` body. Its content comes from `file`, `text`, or `template`.",
    required: &[],
    keys: &[
        key("file", File, "", "Uploads this file"),
        key("text", Template, "", "Sends this string as the content of the part"),
        key("template", File, "", "Uploads a text file with its placeholders filled in"),
        key("filename", Template, "name of the file", "Sets the file name that the server sees"),
        key(
            "content_type",
            Template,
            "`application/octet-stream` for files",
            "Sets the media type of the part",
        ),
    ],
};

/// A topic of the reference. An upload uses the `file` key of a step or a part.
pub(super) static UPLOADS: Section = Section {
    name: "uploads",
    heading: "Uploads",
    anchor: "uploads",
    doc: "To upload a different file in each iteration, use a field of a data source in the file's path.",
    required: &[],
    keys: &[],
};
