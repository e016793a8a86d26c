//! The keys of a step, and of the actions that neither send a request nor control the flow.

use hyperscale_protocol::spec::Kind::{
    Bool, Choice, Count, Duration, Expr, File, Json, List, Map, OneOf, Template, Text,
};
use hyperscale_protocol::spec::{Kind, Section, key, sub};

use super::kinds::{HEADERS, LIKE, ON_ERROR, PAUSE, STEPS, TAGS, TEXTS};

/// The HTTP methods that are keys of a step.
pub(crate) const METHODS: [&str; 7] = ["get", "post", "put", "patch", "delete", "head", "options"];

/// Keys that select the action of a step, except those of protocols.
pub(super) const ACTIONS: [&str; 27] = [
    "get", "post", "put", "patch", "delete", "head", "options", "http", "pause", "log", "set",
    "use", "group", "repeat", "while", "if", "choose", "parallel", "stop", "record", "script",
    "assert", "fail", "submit", "for_each", "clear", "save",
];

/// Keys of a step that give a request's body.
pub(crate) const BODIES: [&str; 8] =
    ["json", "graphql", "form", "multipart", "text", "file", "base64", "template"];

/// What a `clear` step can discard.
const VU_STATE: Kind = Choice(&["cookies", "cache", "connections"]);

pub(crate) static STEP: Section = Section {
    name: "step",
    heading: "Steps",
    anchor: "steps",
    doc: "A step is one action of a virtual user (VU), such as a request, a pause, or a loop.",
    required: &[],
    keys: &[
        key(
            "name",
            Template,
            "method, path and query",
            "Names the request in metrics and reports. In a default name, each placeholder appears as `{}`. The name of a request can use the fields of one data source, and then gives up to 100 steps",
        ),
        key("when", Expr, "", "Runs the step only if this condition is true"),
        key("tags", Map(&Text), "", TAGS),
        key(
            "preparation",
            Bool,
            "false",
            "Leaves the request out of the totals, and out of thresholds that do not name it, like those of a `setup`",
        ),
        key(
            "get",
            Template,
            "",
            "Sends a GET request to this URL. A URL that starts with `/` is relative to `target`",
        ),
        key("post", Template, "", "Sends a POST request to this URL"),
        key("put", Template, "", "Sends a PUT request to this URL"),
        key("patch", Template, "", "Sends a PATCH request to this URL"),
        key("delete", Template, "", "Sends a DELETE request to this URL"),
        key("head", Template, "", "Sends a HEAD request to this URL"),
        key("options", Template, "", "Sends an OPTIONS request to this URL"),
        key("http", sub("http_action"), "", "Sends a request with any other HTTP method"),
        key(
            "submit",
            OneOf(&[Text, sub("submit")]),
            "",
            "Submits the form that this CSS selector finds on the last HTML page",
        ),
        key(
            "pause",
            PAUSE,
            "",
            "Waits for a fixed time such as `2s`, or for a random time in a range such as `1s..3s`",
        ),
        key(
            "log",
            Template,
            "",
            "Writes a line to the log. Each core logs at most 1,000 lines per second in a local run, or 10 lines per second on a worker",
        ),
        key(
            "set",
            Map(&Expr),
            "",
            "Assigns the result of an expression to a variable, or to a field such as `doc.items[0].count`",
        ),
        key(
            "save",
            sub("save"),
            "",
            "Saves values as a row of a file, which a later test can read",
        ),
        key("script", sub("script"), "", "Calls a JavaScript or TypeScript function"),
        key("use", Text, "", "Runs the steps of a [block](steps.md#blocks)"),
        key("with", Map(&Json), "", "Passes parameters to the block that `use` names"),
        key(
            "group",
            sub("group"),
            "",
            "Runs steps as a named group, and measures their total duration",
        ),
        key("repeat", sub("repeat"), "", "Repeats steps a number of times"),
        key("for_each", sub("for_each"), "", "Repeats steps for each element of a list"),
        key("while", sub("while"), "", "Repeats steps while a condition is true"),
        key("if", sub("if"), "", "Chooses between two lists of steps, depending on a condition"),
        key(
            "choose",
            List(&sub("choice")),
            "",
            "Runs one of several lists of steps, chosen at random by weight",
        ),
        key(
            "parallel",
            STEPS,
            "",
            "Sends several requests at the same time. Over HTTP/2, the requests share the VU's connection. They cannot use a WebSocket or a stream that the VU has already opened",
        ),
        key(
            "clear",
            OneOf(&[VU_STATE, List(&VU_STATE)]),
            "",
            "Discards the VU's cookies, its cache, or its HTTP connections, so that the VU acts like a new visitor",
        ),
        key(
            "stop",
            Choice(&["iteration", "vu", "session", "test"]),
            "",
            "Ends the iteration, the VU, or the VU's session, or aborts the test. With `session`, the VU runs its teardown, discards its state, and runs its setup again",
        ),
        key(
            "assert",
            OneOf(&[Expr, sub("assert"), List(&OneOf(&[Expr, sub("assert")]))]),
            "",
            "Fails the iteration unless this condition is true",
        ),
        key(
            "fail",
            Template,
            "",
            "Fails the iteration with this reason. In the summary, each placeholder appears as `{}`",
        ),
        key("record", Map(&Expr), "", "Adds values to [custom metrics](thresholds.md#metrics)"),
        key(
            "timeout",
            Duration,
            "`defaults.timeout`",
            "Limits how long the request can take, including its redirects",
        ),
        key(
            "headers",
            HEADERS,
            "",
            "Sends these headers in addition to `defaults.headers`. A list sends the header once for each value",
        ),
        key(
            "query",
            HEADERS,
            "",
            "Adds URL-encoded query parameters. To repeat a parameter, write a list or `${each(list)}`",
        ),
        key(
            "json",
            Json,
            "",
            "Sends a JSON body, by default as `application/json`. If a value consists of a single placeholder, the value keeps its type, so a number is sent as a number",
        ),
        key("graphql", sub("graphql"), "", "Sends a GraphQL operation as a JSON body"),
        key(
            "form",
            OneOf(&[HEADERS, List(&HEADERS)]),
            "",
            "Sends a URL-encoded form, and sets the `content-type` header. To repeat a field, write a list or `${each(list)}`. If you give a list of mappings, their fields are sent in that order",
        ),
        key(
            "multipart",
            Map(&OneOf(&[Template, sub("part"), List(&OneOf(&[Template, sub("part")]))])),
            "",
            "Sends a multipart form, which can upload files. A list sends several parts with the same name",
        ),
        key("text", Template, "", "Sends a text body, by default as `text/plain; charset=utf-8`"),
        key(
            "file",
            File,
            "",
            "Sends a file as the body. Set the `content-type` header yourself. [Test data can choose the file](requests.md#uploads)",
        ),
        key(
            "template",
            File,
            "",
            "Sends a text file with its placeholders filled in. On a step of another protocol, the file is sent as the message",
        ),
        key(
            "base64",
            Template,
            "",
            "Sends a binary body, which you write in base64 or as `${base64(bytes)}`. Set the `content-type` header yourself",
        ),
        key(
            "auth",
            OneOf(&[Choice(&["none"]), sub("auth")]),
            "",
            "Sets the credentials for this request. With `none`, the request uses neither `defaults.auth` nor a default `authorization` header",
        ),
        key(
            "resources",
            OneOf(&[Bool, TEXTS]),
            "false",
            "Also loads the scripts, style sheets, and images of an HTML page. With `true`, only resources from the page's origin are loaded. List other hosts to load their resources too. An entry that starts with `!` excludes the URLs that match it",
        ),
        key(
            "page",
            Bool,
            "true",
            "Decides whether an HTML response becomes the VU's current page, which supplies forms and the `referer` header. With `false`, the VU stays on its page even if the request fails. Use it for requests that a page's JavaScript sends",
        ),
        key("events", sub("events"), "", "Reads the response as a stream of server-sent events"),
        key(
            "check",
            OneOf(&[Expr, sub("check"), List(&OneOf(&[Expr, sub("check")]))]),
            "status below 400",
            "Lists the conditions that the response must meet",
        ),
        key(
            "capture",
            Map(&sub("capture")),
            "",
            "Extracts values from the response into variables, which later steps can use",
        ),
        key(
            "redirects",
            Count,
            "`defaults.http.redirects`",
            "Limits how many redirects are followed. The request fails if it needs more redirects. With 0, the redirect itself is the response",
        ),
        key(
            "cookies",
            Bool,
            "true",
            "Decides whether the request sends the VU's cookies and stores new cookies",
        ),
        key(
            "cache",
            OneOf(&[Bool, Choice(&["revalidate"])]),
            "false",
            "Uses the VU's HTTP cache for a GET request. While the cached response is fresh, the step is skipped, including its checks and captures. With `revalidate`, the step always asks the server",
        ),
        key(
            "charset",
            Text,
            "utf-8",
            "Sets the character encoding of `query`, `form`, `json`, and `text`. Characters that cannot be encoded become `?`. This key does not change any header",
        ),
        key(
            "like",
            LIKE,
            "`defaults.http.like`",
            "Imitates this client in the cases where HTTP clients differ, such as after a redirect",
        ),
        key("retry", sub("retry"), "", "Retries the request, or a whole `group`, after a failure"),
        key(
            "on_error",
            ON_ERROR,
            "that of the workflow",
            "Decides what happens after a failure in this step, or in the steps within it. On a step, `end-vu` and `abort` also apply to `assert` and `fail`. Their message then becomes the reason for the abort",
        ),
    ],
};

pub(super) static PAUSE_SECTION: Section = Section {
    name: "pause",
    heading: "Pauses",
    anchor: "pauses",
    doc: "A `pause` step adds think time, like `sleep()` in k6. The time can be fixed, random, or computed.",
    required: &[],
    keys: &[
        key("normal", Duration, "", "Draws the pause from a normal distribution with this mean"),
        key("sd", Duration, "", "Sets the standard deviation of the normal distribution"),
        key(
            "exponential",
            Duration,
            "",
            "Draws the pause from an exponential distribution with this mean",
        ),
        key(
            "until",
            Duration,
            "the value of `every`",
            "Ends the pause this long after the workflow started. A VU that arrives later fails its iteration",
        ),
        key(
            "every",
            Duration,
            "",
            "Adds this time to `until` for each further iteration of the VU",
        ),
    ],
};

/// A topic of the reference. The keys of a rendezvous are in [`PAUSE_SECTION`].
pub(crate) static RENDEZVOUS: Section = Section {
    name: "rendezvous",
    heading: "Rendezvous",
    anchor: "rendezvous",
    doc: "A rendezvous makes all VUs send a request at the same instant. The VUs pause until a fixed time after the start of their workflow.",
    required: &[],
    keys: &[],
};

pub(super) static SAVE: Section = Section {
    name: "save",
    heading: "Save",
    anchor: "save",
    doc: "A `save` step adds a row to a file, which a later test can read as test data. The step needs both `file` and `values`.",
    required: &[],
    keys: &[
        key(
            "file",
            Text,
            "",
            "Names the file to write. A `.csv` file stores strings, and a `.jsonl` file keeps the type of each value",
        ),
        key(
            "values",
            OneOf(&[Template, List(&Template), Map(&Template)]),
            "",
            "Gives each column a name and a value, which is an expression or a template string. As a shorthand, the list `[ id, user.email ]` creates the columns `id` and `email`",
        ),
    ],
};

pub(super) static SCRIPT: Section = Section {
    name: "script",
    heading: "Scripts",
    anchor: "scripts",
    doc: "A `script` step calls a JavaScript or TypeScript function. Use a script for work that expressions cannot do, such as computing a custom signature.",
    required: &["file"],
    keys: &[
        key("file", File, "", "Names the script, which is a `.js`, `.ts`, `.mjs`, or `.cjs` file"),
        key("function", Text, "default", "Names the exported function to call"),
        key("argument", Json, "", "Passes this value to the function"),
        key("into", Text, "", "Names the variable that receives the return value"),
    ],
};
