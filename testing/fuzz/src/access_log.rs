//! Access logs, with the wrappers of container runtimes and log collectors.

use hyperscale_import::{Options, Replay, import};

use crate::{Target, texts};

/// A replay must have exactly one row for each request that its report counts.
pub(crate) const ACCESS_LOG: Target = Target {
    name: "access-log",
    run: |input| {
        let options = Options {
            name: "test",
            target: None,
            hosts: &[],
            has_resources: false,
            deletes_collections: false,
            recognizes_forms: true,
            varies_pauses: true,
            logs_in_once: false,
            replay: Some(Replay::Sessions),
            environment: None,
            accounts: None,
            sessions: &[],
            read_file: &|_| None,
        };
        let Ok(imported) = import(input, &options) else { return false };

        let table = String::from_utf8_lossy(&imported.files["test.files/1-log.csv"]);
        assert_eq!(table.lines().count() - 1, imported.report.requests.translated, "{table}");
        true
    },
    seeds: || {
        texts(&[
            r#"a.log:1:a.test:80 ::1 - - [01/May/2026:12:00:00 +0200] "GET /a b HTTP/1.1" 200 1"#,
            r#"[2026-05-01T12:00:00.1Z] "GET / HTTP/2" 200 - 0 1 2 1 "::1" "a" "b" "c" "d""#,
            r#"::1:5 [01/May/2026:12:00:00.100] a b/c 0/0/0/1/1 200 1 "GET / HTTP/1.1""#,
            r#"2026-05-01T12:00:00Z a ::1:5 - 0 0 0 200 200 1 1 "GET http://a:80/ HTTP/1.1" "a""#,
            "#Fields: date time cs-method cs-uri-stem\n2026-05-01 12:00:00 \x1b[1mGET /",
            "t stdout P {\"ts\":1777636800.5,\nt stdout F \"request\":\"GET /\"}",
            r#"{"events":[{"timestamp":1,"message":"[01/May/2026 12:00:00] \"GET /\" 200"}]}"#,
        ])
    },
};
