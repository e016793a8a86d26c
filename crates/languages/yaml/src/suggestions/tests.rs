use super::thresholds::translate_threshold;
use super::*;

#[test]
fn thresholds_of_k6_are_translated() {
    let rows = [
        ("http_req_duration", "p(95)<500", "latency.p95 < 500ms"),
        ("http_req_duration{status:200}", "avg <= 200", "latency.avg <= 200ms"),
        ("http_req_failed", "rate<0.01", "failed < 1%"),
        ("checks", "rate>0.995", "checks > 99.5%"),
        ("http_reqs", "count>=1000", "requests >= 1000"),
        ("http_reqs", "rate>50", "requests.rate > 50/s"),
        ("my_trend", "p(99.9)<20", "my_trend.p99.9 < 20"),
        ("latency.p95", "< 500ms", "latency.p95 < 500ms"),
        ("latency.p95", "<500", "latency.p95 < 500ms"),
        ("failed", "< 1%", "failed < 1%"),
    ];

    for (metric, condition, expected) in rows {
        assert_eq!(translate_threshold(metric, condition).as_deref(), Some(expected));
    }
    assert_eq!(translate_threshold("checks", "rate"), None);
}

#[test]
fn urls_without_a_scheme_are_distinguished_from_paths() {
    let rows = [
        ("example.com/x", Some("https://example.com/x")),
        ("www.example.com", Some("https://www.example.com")),
        ("localhost:8080/x", Some("http://localhost:8080/x")),
        ("127.0.0.1", Some("http://127.0.0.1")),
        ("index.html", None),
        ("tests/shop.yaml", None),
        ("api/v1.2/users", None),
    ];

    for (text, expected) in rows {
        assert_eq!(url_without_scheme(text).as_deref(), expected, "{text}");
    }
}

#[test]
fn placeholders_of_other_tools_are_found() {
    let rows = [
        ("/{{users.email}}/x", Some(("{{users.email}}", "users.email"))),
        ("/users/{ id }", Some(("{ id }", "id"))),
        ("/${id}/{{ name }}", Some(("{{ name }}", "name"))),
        ("/${id}", None),
        ("{ \"a\": 1 }", None),
        ("{{a}", None),
        ("{{{", None),
    ];

    for (text, expected) in rows {
        let found = placeholder_in_braces(text).map(|found| (found.written, found.name));
        assert_eq!(found, expected, "{text}");
    }

    let names: Vec<&str> = names_after_dollar("/$email?$filter=a&b=$5 ${x} $").collect();
    assert_eq!(names, ["email", "5"]);
}
