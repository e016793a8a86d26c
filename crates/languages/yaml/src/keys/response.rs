//! The keys that say what to do with a response: events, checks, captures, and retries.

use hyperscale_protocol::spec::Kind::{
    Bool, Choice, Count, Duration, Expr, File, Json, List, Map, OneOf, Text,
};
use hyperscale_protocol::spec::{Section, key};

pub(super) static EVENTS: Section = Section {
    name: "events",
    heading: "Server-sent events",
    anchor: "server-sent-events",
    doc: "Add `events` to a request to read its response as a stream of server-sent events (SSE).",
    required: &[],
    keys: &[
        key("until", Text, "", "Stops reading after an event whose data contains this string"),
        key("count", Count, "", "Stops reading after this number of events"),
        key(
            "having",
            Text,
            "",
            "Counts only the events that have a non-empty value at this JSONPath",
        ),
    ],
};

pub(crate) static CHECK: Section = Section {
    name: "check",
    heading: "Checks",
    anchor: "checks",
    doc: "A check is a condition that a response must meet. If a check fails, the request counts as failed.",
    required: &[],
    keys: &[
        key("name", Text, "the condition", "Names the check in metrics and reports"),
        key("expect", Expr, "", "States the condition that the response must meet"),
        key(
            "schema",
            OneOf(&[File, Map(&Json)]),
            "",
            "Requires the body to match this JSON Schema. Name a file in JSON or YAML, or write the schema here",
        ),
        key(
            "openapi",
            File,
            "",
            "Requires the status and the JSON body to match an operation of this OpenAPI document",
        ),
        key(
            "operation",
            Text,
            "found by method and path",
            "Selects the operation for `openapi`, by its `operationId` or as in `GET /pets/{id}`",
        ),
        key(
            "after_capture",
            Bool,
            "false",
            "Evaluates the check after the step's captures, so that the check can read the captured values",
        ),
        key("warn", Bool, "false", "Counts a failure of this check without failing the request"),
    ],
};

pub(crate) static CAPTURE: Section = Section {
    name: "capture",
    heading: "Captures",
    anchor: "captures",
    doc: "A capture extracts a value from a response into a variable, like an extractor in JMeter.",
    required: &[],
    keys: &[
        key("json", Text, "", "Captures the value at this JSONPath (RFC 9535)"),
        key(
            "css",
            Text,
            "",
            "Captures the text of the element that this CSS selector finds. For an `input` element it captures the `value`, and for a `meta` element the `content`",
        ),
        key(
            "attribute",
            Text,
            "",
            "Captures this attribute of the element that `css` finds. You can also end the selector with `::attr(NAME)`",
        ),
        key("xpath", Text, "", "Captures the value that this XPath 1.0 expression finds"),
        key(
            "regex",
            Text,
            "",
            "Captures the first group of this regular expression, or the whole match if the expression has no groups. It searches the body, or a header if you also set `header`",
        ),
        key(
            "header",
            Text,
            "",
            "Captures this response header. If the header occurs several times, each occurrence is a match",
        ),
        key(
            "cookie",
            Text,
            "",
            "Captures this cookie from the response or its redirects. If the cookie is set several times, the last value is used",
        ),
        key("body", Bool, "", "Captures the whole body as a string"),
        key("bytes", Bool, "", "Captures the whole body as bytes"),
        key("status", Bool, "", "Captures the status code"),
        key("url", Bool, "", "Captures the final URL, after any redirects"),
        key(
            "value",
            Expr,
            "",
            "Captures the result of an expression, which can read the response and the step's earlier captures. If the expression cannot be evaluated, the value counts as missing",
        ),
        key("default", Json, "", "Provides the value to use if nothing is found in the response"),
        key(
            "keep",
            Bool,
            "false",
            "Keeps the variable's previous value if nothing is found in the response. Use this key instead of `default`",
        ),
        key(
            "index",
            Choice(&["first", "random", "all"]),
            "first",
            "Selects which match to capture if there are several matches. With `all`, the variable receives a list",
        ),
    ],
};

pub(super) static RETRY: Section = Section {
    name: "retry",
    heading: "Retries",
    anchor: "retries",
    doc: "Add `retry` to a request or a group to try it again after a failure.",
    required: &["times"],
    keys: &[
        key("times", Count, "", "Limits the number of retries"),
        key(
            "on",
            List(&Text),
            "any",
            "Lists the failures to retry, such as `timeout`, `http_5xx`, or the status `503`",
        ),
        key(
            "backoff",
            Duration,
            "100ms",
            "Sets the delay before the first retry. The delay doubles with each further retry",
        ),
        key(
            "retry_after",
            OneOf(&[Bool, Duration]),
            "false",
            "Waits as long as the `Retry-After` header asks, instead of using `backoff`. If the header asks for more than this duration, the request is not retried. With `true`, the limit is one minute",
        ),
    ],
};
