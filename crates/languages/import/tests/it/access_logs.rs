//! An access log gives the same test however it was written and collected, or a message with the cause.

mod rendering;

use hyperscale_import::{Imported, Options, Replay, import};
use proptest::prelude::*;
use proptest::sample::select;

use self::rendering::{COLLECTORS, COMBINED, FORMATS, Visit, collect, render};
use crate::{OPTIONS, compiles};

const REPLAY: Options<'_> =
    Options { target: Some("http://127.0.0.1:9"), replay: Some(Replay::Sessions), ..OPTIONS };
const LINE: &str = "10.0.0.1 - - [01/May/2026:12:00:00 +0200] \"GET /a HTTP/1.1\" 200 12\n";
const MESSAGES: &str = r#"2026/05/01 10:00:00 [notice] 1#1: start worker process 7
[2026-05-01 10:00:00 +0000] [7] [INFO] Booting worker with pid: 7
2026/05/01 10:00:01 [error] 7#7: *1 open() "/x" failed, client: 10.0.0.1, request: "GET /x HTTP/1.1", host: "a"
{"level":"info","ts":1777629600.5,"msg":"server running"}
"#;

fn replay(log: &str) -> Imported {
    import(log.as_bytes(), &REPLAY).unwrap_or_else(|error| panic!("{error}\n{log}"))
}

/// Returns the time, the step, the session, and the path of each request.
fn rows(imported: &Imported) -> Vec<&str> {
    str::from_utf8(&imported.files["test.files/1-log.csv"]).unwrap().lines().skip(1).collect()
}

fn without_comments(imported: &Imported) -> Vec<&str> {
    imported.text.lines().filter(|line| !line.starts_with('#')).collect()
}

/// Generates requests in any order, of which at least the first can be replayed.
fn visits() -> impl Strategy<Value = Vec<Visit>> {
    let parts = (
        0..4_000_i64,
        select(vec!["192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2", "::1"]),
        select(vec!["GET", "GET", "HEAD", "POST"]),
        r"/(items/[0-9]{1,3}|a%20b|[a-c]{0,2})(\?q=[a-c,:+]{1,3})?",
        select(vec![200_u16, 200, 304, 404]),
    );
    let visit = parts.prop_map(|(after_millis, ip, method, url, status)| Visit {
        after_millis,
        ip,
        method,
        url,
        status,
    });

    prop::collection::vec(visit, 4..9).prop_map(|mut visits| {
        visits[0].method = "GET";
        visits[0].status = 200;
        visits
    })
}

proptest! {
    // Each case imports all combinations of a format and a collector, in both precisions.
    #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "slow-tests") { 3 } else { 1 }))]

    #[test]
    fn every_format_and_collector_gives_the_import_of_a_clean_log(visits in visits()) {
        for has_millis in [false, true] {
            let clean = replay(&render(COMBINED, &visits, has_millis));

            for format in FORMATS {
                let lines = render(format, &visits, has_millis);
                let log = if has_millis { lines + MESSAGES } else { format!("{MESSAGES}{lines}") };
                for collector in COLLECTORS {
                    let collected = collect(collector, &log);
                    let found = replay(&collected);

                    prop_assert_eq!(rows(&found), rows(&clean), "{}", collected);
                    prop_assert_eq!(found.report.requests, clean.report.requests, "{}", collected);
                    prop_assert_eq!(without_comments(&found), without_comments(&clean));
                }
            }
        }
    }
}

proptest! {
    #[test]
    fn a_damaged_log_is_refused_or_has_a_row_for_each_counted_request(
        visits in visits(),
        format in select(FORMATS),
        collector in select(COLLECTORS),
        position in any::<prop::sample::Index>(),
        damage in "[ -~é\n]{1,3}",
    ) {
        let mut log = collect(collector, &render(format, &visits, true));
        log.insert_str(position.index(log.len()), &damage);

        if let Ok(found) = import(log.as_bytes(), &REPLAY) {
            prop_assert_eq!(rows(&found).len(), found.report.requests.translated);
        }
    }
}

#[test]
fn without_a_replay_the_test_sends_the_mix_of_paths_at_the_average_rate() {
    let log = r#"10.0.0.1 - - [01/May/2026:12:00:00 +0000] "GET /items/17 HTTP/1.1" 200 1
10.0.0.1 - - [01/May/2026:12:00:10 +0000] "GET /items/18 HTTP/1.1" 200 1
10.0.0.1 - - [01/May/2026:12:00:29 +0000] "GET /about HTTP/1.1" 200 1"#;

    let found = import(log.as_bytes(), &Options { replay: None, ..REPLAY }).unwrap();

    compiles(&found).unwrap();
    for expected in ["rate: 6/m", "weight: 2", "${items_id.path}", "get: /about"] {
        assert!(found.text.contains(expected), "{expected}:\n{}", found.text);
    }
    assert_eq!(found.files["test.files/1-items_id.csv"], b"path\n\"items/17\"\n\"items/18\"\n");
}

#[test]
fn the_address_the_user_and_the_agent_decide_the_session() {
    let log = r#"[pod/a/web] 10.0.0.1 - - [01/May/2026:12:00:00 +0200] "GET / HTTP/1.1" 200 1 "-" "A"
[pod/a/web] 10.0.0.2 - - [01/May/2026:12:00:00 +0200] "GET / HTTP/1.1" 200 1 "-" "A"
[pod/b/web] 10.0.0.1 - - [01/May/2026:10:00:01 +0000] "GET / HTTP/1.1" 200 1 "-" "A"
[pod/b/web] 10.0.0.1 - ann [01/May/2026:12:00:02 +0200] "GET / HTTP/1.1" 200 1 "-" "A"
[pod/b/web] 10.0.0.1 - - [01/May/2026:12:00:03 +0200] "GET /a b.pdf HTTP/1.1" 200 1 "-" "B""#;

    let found = replay(log);

    compiles(&found).unwrap();
    let expected = r#"0,1,1,"/" 500,1,2,"/" 1000,1,1,"/" 2000,1,3,"/" 3000,2,4,"/a%20b.pdf""#;
    assert_eq!(rows(&found).join(" "), expected);
}

#[test]
fn exports_and_servers_without_their_own_times_give_the_same_row() {
    let line = LINE.trim_end();

    for log in [
        format!("@timestamp,@message\n2026-05-01 10:00:00.000,\"{}\"", line.replace('"', "\"\"")),
        format!("[0] web: [[1777629600.5, {{}}], {{\"log\"=>\"{line}\"}}]"),
        serde_json::json!({ "MESSAGE": line.as_bytes() }).to_string(),
        format!("{:#}", serde_json::json!([{ "textPayload": line }])),
        "2026-05-01T10:00:00Z INFO:     10.0.0.1:5 - \"GET /a HTTP/1.1\" 200 OK".to_owned(),
    ] {
        let found = replay(&log);

        assert_eq!(rows(&found), [r#"0,1,1,"/a""#], "{log}");
        assert_eq!(found.report.differences(), Vec::<String>::new(), "{log}");
    }
}

#[test]
fn startup_and_error_lines_are_counted_but_are_not_differences() {
    let report = replay(&(MESSAGES.repeat(300) + LINE)).report;

    assert_eq!(report.differences(), Vec::<String>::new());
    assert!(report.remarks()[0].starts_with("skipped 1200 lines"), "{report:?}");
}

#[test]
fn a_request_that_cannot_be_read_is_a_difference_with_its_line() {
    for broken in [&LINE[..30], &LINE[..50], "{\"method\":\"GE", "2026-05-01T10:00:00Z stdout P 10"]
    {
        let report = replay(&format!("{LINE}{broken}")).report;

        assert_eq!((report.requests.found, report.requests.translated), (2, 1), "{broken}");
        assert!(report.differences()[0].ends_with("(line 2)"), "{report:?}");
    }
}

#[test]
fn the_columns_of_a_w3c_log_can_change() {
    let log = "#Software: IIS
#Fields: date time cs-method cs-uri-stem sc-status
2026-05-01 12:00:00 GET /a?x=1 200
#Fields: sc-status cs-uri-query cs-uri-stem cs-method time date
200 x=2 /a GET 12:00:01 2026-05-01";

    let found = replay(log);

    assert_eq!(rows(&found), [r#"0,1,1,"/a?x=1""#, r#"1000,1,1,"/a?x=2""#]);
    assert!(found.text.contains("without a client address"), "{}", found.text);
}

#[test]
fn small_numbers_are_read_as_seconds_with_a_note() {
    let log = r#"{"time": 0, "request": "GET / HTTP/1.1"}
{"time": 2, "request": "GET / HTTP/1.1"}"#;

    let found = replay(log);

    assert_eq!(rows(&found), [r#"0,1,1,"/""#, r#"2000,1,1,"/""#]);
    assert!(found.text.contains("read as seconds"), "{}", found.text);
}

#[test]
fn virtual_hosts_are_listed_and_can_be_selected() {
    let log = format!("shop.test:443 {LINE}blog.test:80 {}", LINE.replace("/a", "/b"));
    let hosts = ["blog.test".to_owned()];

    let all = replay(&log);
    let selected = import(log.as_bytes(), &Options { hosts: &hosts, ..REPLAY }).unwrap();

    assert!(all.text.contains("--host selects a host (blog.test; shop.test)"), "{}", all.text);
    assert_eq!(rows(&selected), [r#"0,1,1,"/b""#]);
}

#[test]
fn the_host_in_a_log_never_becomes_the_target() {
    let log = r#"https 2026-05-01T12:00:00.1Z app/lb/1 10.0.0.1:1 10.0.0.2:80 0.0 0.0 0.0 200 200 1 1 "GET https://a.test:443/x HTTP/1.1" "M""#;

    crate::check(log, &["get: /x", "use --target"], &["a.test"]);
}

#[test]
fn an_unknown_format_is_refused_with_the_cause_the_formats_and_the_recipe() {
    for (log, cause) in [
        ("ready\nINFO: 10.0.0.1:5 - \"GET / HTTP/1.1\" 200 OK", "line 2 has no time"),
        ("2026-05-01 12:00:00 GET / 200", "#Fields:"),
        ("{\"a\":1}\n{\"method\":\"GET\",\"path\":\"/\"}", "line 2 has no field with the date"),
        ("{\"m\":\"GET\",\"p\":\"/\"}\n{}", "no field with the path"),
        (MESSAGES, "no line records a request"),
    ] {
        let message = import(log.as_bytes(), &REPLAY).unwrap_err().to_string();

        for words in [cause, "IIS", "replay: log"] {
            assert!(message.contains(words), "{words}: {message}");
        }
    }
}

#[test]
fn gzip_is_unpacked_and_other_compression_is_named() {
    let packed = hyperscale_protocol::decode::encode("gzip", LINE.as_bytes()).unwrap();
    let zstd = hyperscale_protocol::decode::encode("zstd", LINE.as_bytes()).unwrap();

    let concatenated = import(&packed.repeat(2), &REPLAY).unwrap();
    let truncated = import(&packed[..packed.len() - 4], &REPLAY).unwrap_err();
    let unsupported = import(&zstd, &REPLAY).unwrap_err();

    assert_eq!(concatenated, replay(&LINE.repeat(2)));
    assert!(truncated.to_string().contains("cut off"), "{truncated}");
    assert!(unsupported.to_string().contains("zstdcat"), "{unsupported}");
}
