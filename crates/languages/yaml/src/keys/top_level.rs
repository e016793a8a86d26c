//! The keys at the top level of a test file, and those of `env` and `defaults`.

use hyperscale_protocol::spec::Kind::{Bool, Count, Duration, File, Json, List, Map, OneOf, Text};
use hyperscale_protocol::spec::{Section, key, sub};

use super::kinds::{HEADERS, METRIC_KIND, PAUSE, STEPS, TAGS};

pub(crate) static TEST: Section = Section {
    name: "test",
    heading: "The file",
    anchor: "the-file",
    doc: "A test file describes which requests to send, how much load to generate, and when the test passes.",
    required: &["workflows"],
    keys: &[
        key(
            "name",
            Text,
            "file name without extension",
            "Names the test in reports and in the job history",
        ),
        key("description", Text, "", "Describes the purpose of the test"),
        key(
            "include",
            OneOf(&[File, sub("include"), List(&OneOf(&[File, sub("include")]))]),
            "",
            "Adds the blocks, data sources, defaults, and other keys of shared files to this test",
        ),
        key(
            "environments",
            Map(&Json),
            "",
            "Defines [named sets of values](settings.md#environments), such as the target and the load for staging",
        ),
        key(
            "environment",
            Text,
            "none",
            "Selects the environment to use if you do not pass `--environment`",
        ),
        key(
            "labels",
            Map(&Text),
            "",
            "Attaches labels to the job. All outputs include these labels",
        ),
        key("tags", Map(&Text), "", TAGS),
        key(
            "target",
            Text,
            "",
            "Sets the base URL for relative URLs. The base URL can include a path",
        ),
        key(
            "env",
            Map(&sub("env")),
            "",
            "Declares the environment variables that the test can read",
        ),
        key(
            "secrets",
            Map(&sub("secret")),
            "",
            "Declares passwords and other values that are masked in all outputs",
        ),
        key(
            "vars",
            Map(&Json),
            "",
            "Defines constants, which you read as `${vars.name}`. A constant can use other constants and `${env.NAME}`",
        ),
        key("defaults", sub("defaults"), "", "Sets options for all requests"),
        key("data", Map(&sub("data")), "", "Defines named sources of test data, such as CSV files"),
        key(
            "metrics",
            Map(&OneOf(&[METRIC_KIND, sub("metric")])),
            "",
            "Declares custom metrics. Give each metric its kind, or a mapping with its kind and unit",
        ),
        key(
            "setup",
            OneOf(&[STEPS, sub("lifecycle")]),
            "",
            "Runs steps once before all workflows. The workflows can read the variables that these steps set",
        ),
        key(
            "workflows",
            Map(&sub("workflow")),
            "",
            "Defines the workflows by name. A workflow is a list of steps with a load, and a test needs at least one workflow",
        ),
        key(
            "teardown",
            OneOf(&[STEPS, sub("lifecycle")]),
            "",
            "Runs steps once after all workflows, even if the test fails or is stopped",
        ),
        key(
            "blocks",
            Map(&OneOf(&[STEPS, sub("block")])),
            "",
            "Defines reusable lists of steps, which you run with `use`",
        ),
        key(
            "thresholds",
            OneOf(&[Text, List(&OneOf(&[Text, sub("threshold")]))]),
            "",
            "Lists the conditions that the metrics must meet for the test to pass",
        ),
        key(
            "warmup",
            Duration,
            "0s",
            "Treats this much time at the start of the load as a warm-up. Thresholds, baselines, findings, and `hyperscale capacity` ignore the warm-up",
        ),
        key(
            "run",
            sub("run"),
            "",
            "Sets options for the whole job, such as its datacenters and its deadline",
        ),
        key(
            "observe",
            sub("observe"),
            "",
            "Adds traces and the target's own metrics to the report",
        ),
        key(
            "outputs",
            List(&sub("output")),
            "",
            "Writes results to files and metrics backends, as `--out` does. If the command line names a file of the same kind, that file is written instead",
        ),
    ],
};

pub(super) static ENV: Section = Section {
    name: "env",
    heading: "Environment",
    anchor: "environment",
    doc: "Declare an environment variable under `env` to read it as `${env.NAME}`. Results and logs hide its value, unless you make it `public`.",
    required: &[],
    keys: &[
        key("default", Text, "", "Provides the value to use if the variable is not set"),
        key("public", Bool, "false", "Lets results and logs show the value"),
    ],
};

pub(super) static DEFAULTS: Section = Section {
    name: "defaults",
    heading: "Defaults",
    anchor: "defaults",
    doc: "Use `defaults` to set options for all requests. An option on a step overrides the default.",
    required: &[],
    keys: &[
        key(
            "timeout",
            Duration,
            "10s",
            "Limits how long a request can take, including its redirects",
        ),
        key(
            "headers",
            HEADERS,
            "",
            "Adds headers to all HTTP requests. WebSocket and gRPC steps do not send these headers",
        ),
        key(
            "auth",
            sub("auth"),
            "",
            "Sets the credentials for all requests to the target, over HTTP and the protocols on top of it",
        ),
        key(
            "send_credentials_to",
            OneOf(&[Text, List(&Text)]),
            "only the origin of `target`",
            "Lists [further origins](requests.md#where-credentials-go) that get `auth` and the private headers of `defaults`, such as `https://files.example.com` or `https://*.example.com`",
        ),
        key(
            "http",
            sub("http"),
            "",
            "Configures the HTTP version, connections, redirects, and cookies",
        ),
        key("net", sub("net"), "", "Configures IP addresses, DNS, the proxy, and bandwidth limits"),
        key("tls", sub("tls"), "", "Configures TLS certificates and versions"),
        key(
            "samples",
            Count,
            "5",
            "Sets how many failed requests are kept as examples for each step and cause. With 0, neither failed requests nor the slowest requests are kept",
        ),
        key(
            "pause",
            PAUSE,
            "",
            "Adds think time after each request or `parallel` step in the `steps` of a workflow. A `pause` step directly after a request replaces this think time",
        ),
    ],
};

/// A topic of the reference. It has no keys, but messages link to it.
pub(super) static LIMITS: Section = Section {
    name: "limits",
    heading: "Limits",
    anchor: "limits",
    doc: "Hyperscale limits the size of tests and responses, so that one test cannot exhaust the memory of a worker.",
    required: &[],
    keys: &[],
};
