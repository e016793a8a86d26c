use serde_json::json;

use super::*;
use crate::standalone_http::no_fetch;
use crate::{CompileError, Loaded};

fn values(json: Value) -> Values {
    json.as_object().unwrap().clone()
}

fn settings(flags: Value, environment: &[(&str, &str)]) -> Settings {
    let environment = environment.iter().map(|&(name, value)| (name.into(), value.into()));
    Settings::new(Dialect::Own, Registry::default(), values(flags), environment.collect(), true)
        .unwrap()
}

#[test]
fn a_duration_flag_replaces_the_variable_for_iterations() {
    let flags = json!({ "duration": "2s", "env": ["K6_VUS=3"] });

    let options =
        settings(flags, &[("K6_ITERATIONS", "4")]).merge_options(&Values::new(), &mut vec![]);

    assert_eq!(options, values(json!({ "vus": 3, "duration": "2s" })));
}

#[test]
fn variables_are_options_and_dns_is_merged_by_key() {
    let environment =
        [("K6_BLACKLIST_IPS", "10.0.0.0/8,192.168.0.1/32"), ("K6_DNS", "ttl=0"), ("K6_THROW", "1")];
    let of_script = values(json!({ "dns": { "ttl": "1m", "select": "first" } }));

    let options = settings(json!({}), &environment).merge_options(&of_script, &mut vec![]);

    let expected = json!({
        "blacklistIPs": ["10.0.0.0/8", "192.168.0.1/32"], "throw": true,
        "dns": { "ttl": "0", "select": "first" },
    });
    assert_eq!(options, values(expected));
}

#[test]
fn a_variable_is_applied_or_reported_unless_the_script_reads_it() {
    let names = ["K6_OUT", "K6_HOSTS", "K6_FEATURES", "K6_CLOUD_TOKEN", "K6_NO_SUMMARY", "K6_X"];
    for name in names {
        let notices = settings(json!({}), &[(name, "x")]).notices(|_| false);
        assert!(matches!(&notices[..], [Notice::Warning(it)] if it.contains(name)), "{name}");
    }
    let quiet = [("K6_X", "x"), ("K6_LINGER", "false"), ("K6_CSV_SAVE_INTERVAL", "1s")];
    let quiet = settings(json!({}), &quiet);
    assert_eq!(quiet.notices(|name| name == "K6_X"), []);
    assert_eq!(quiet.unused_output_warnings(&["k6-csv=a.csv".to_owned()]), []);
    assert_eq!(quiet.unused_output_warnings(&["csv=a.csv".to_owned()]).len(), 1);
}

#[test]
fn an_unknown_time_unit_of_the_summary_is_only_a_warning() {
    let of_script = values(json!({ "summaryTimeUnit": "h" }));
    let settings = settings(json!({}), &[("K6_SUMMARY_TIME_UNIT", "h")]);

    let mut notices = settings.notices(|_| false);
    settings.normalize_options(of_script, "the script", &[Scope::Script], &mut notices);

    let expected =
        ["the variable K6_SUMMARY_TIME_UNIT", "the option `summaryTimeUnit`"].map(|subject| {
            Notice::Warning(format!("{subject} has no effect: expected s or ms or us, not \"h\""))
        });
    assert_eq!(notices, expected);
}

/// Compiles a script that begins with `head`, for a command with this dialect.
fn compile(dialect: Dialect, head: &str) -> Result<hyperscale_plan::Plan, CompileError> {
    let code = format!("{head}; export default function () {{}}");
    let settings = Settings { dialect, ..Settings::default() };
    let loaded = Loaded::new(Path::new("a.js"), Some(code.into_bytes()), settings, &no_fetch)?;
    Ok(crate::compile(loaded, &[])?.0.plan)
}

fn exporting(options: &str) -> String {
    format!("export const options = {{ {options} }}")
}

#[test]
fn every_command_refuses_an_option_of_the_wrong_type() {
    let cases = [
        ("thresholds: [{ http_req_duration: ['p(95)<1'] }]", "`thresholds` is invalid"),
        ("thresholds: 'p(95)<1'", "`thresholds` is invalid"),
        ("thresholds: { vus: [{ threshold: 'value<1', abortOnFail: 'true' }] }", "true or false"),
        ("scenarios: [{ executor: 'constant-vus' }]", "`scenarios` is invalid"),
        ("scenarios: { a: { executor: 'shared-iterations', exec: ['b'] } }", "exec must be"),
        ("scenarios: { a: { executor: 'shared-iterations', env: ['A=1'] } }", "env must be"),
        ("hosts: ['shop.test']", "`hosts` is invalid"),
        ("blacklistIPs: ['10.0.0.0/33']", "`blacklistIPs` is invalid"),
        ("tlsAuth: { key: 'private' }", "`tlsAuth` is invalid"),
        ("tlsCipherSuites: 'TLS_RSA_WITH_AES_128_GCM_SHA256'", "`tlsCipherSuites` is invalid"),
        ("tlsVersion: { min: 1.3 }", "`tlsVersion` is invalid"),
        ("dns: { select: ['first'] }", "`dns` is invalid"),
    ];

    for dialect in [Dialect::Own, Dialect::K6] {
        for (options, words) in cases {
            let error = compile(dialect, &exporting(options)).unwrap_err();

            let message = error.to_string();
            assert!(matches!(error, CompileError::Options(_)), "{options}: {message}");
            assert!(message.contains(words) && !message.contains("private"), "{message}");
        }
    }
}

#[test]
fn a_misspelled_option_is_refused_unless_the_command_is_that_of_k6() {
    let cases = [
        (exporting("threshold: { checks: ['rate==1'] }"), "did you mean `thresholds`?"),
        (exporting("vus: 2, durtion: '1s'"), "did you mean `duration`?"),
        (exporting("max_redirects: 0"), "did you mean `maxRedirects`?"),
        (exporting("rate: 50, duration: '1s'"), "move it into an entry of `scenarios`"),
        (
            exporting("stages: [{ duraton: '1s', target: 1 }, { duration: '1s', target: 1 }]"),
            "`duration`?",
        ),
        (
            exporting("thresholds: { vus: [{ threshold: 'value<9', abortOnFai: true }] }"),
            "`abortOnFail`?",
        ),
        ("const options = { vus: 2, duration: '1s' }".to_owned(), "is not exported"),
        ("export const option = { vus: 2, duration: '1s' }".to_owned(), "is not exported"),
    ];

    for (head, words) in cases {
        let message = compile(Dialect::Own, &head).unwrap_err().to_string();

        assert!(message.contains(words), "{message}");
        compile(Dialect::K6, &head).unwrap();
    }
}

#[test]
fn a_script_may_keep_its_own_values_among_the_options() {
    compile(Dialect::Own, &exporting("baseUrl: 'http://h', env: 'test', users: 3")).unwrap();
}

#[test]
fn the_keys_of_a_threshold_ignore_case() {
    let options = "thresholds: { vus: [{ threshold: 'value<9', abortonfail: true }] }";

    let plan = compile(Dialect::K6, &exporting(options)).unwrap();

    assert!(plan.thresholds[0].abort);
}
