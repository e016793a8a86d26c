use serde_json::json;

use super::*;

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
