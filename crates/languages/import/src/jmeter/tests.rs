//! Imports small plans, and checks their tests and reports.

use crate::{Imported, Options, import};

/// Returns the XML of an element, which is named after its kind.
fn element(kind: &str, properties: &[(&str, &str)], children: &[String]) -> String {
    let properties: Vec<String> = properties
        .iter()
        .map(|(name, value)| format!("<stringProp name='{name}'>{value}</stringProp>"))
        .collect();
    let properties = properties.concat();
    let children = children.concat();
    format!("<{kind} testname='{kind}'>{properties}</{kind}><hashTree>{children}</hashTree>")
}

fn plan(child: String) -> String {
    let root = element("TestPlan", &[], &[child]);
    format!("<jmeterTestPlan><hashTree>{root}</hashTree></jmeterTestPlan>")
}

fn http_sampler(path: &str) -> String {
    let properties = [
        ("HTTPSampler.domain", "127.0.0.1"),
        ("HTTPSampler.method", "GET"),
        ("HTTPSampler.path", path),
    ];
    element("HTTPSamplerProxy", &properties, &[])
}

/// Imports a plan with one thread group. Any file that the plan names has the content `file`.
fn import_group(children: &[String], file: Option<&[u8]>) -> Imported {
    let group = element("ThreadGroup", &[("ThreadGroup.num_threads", "1")], children);
    import_plan(plan(group), file)
}

fn import_plan(plan: impl AsRef<[u8]>, file: Option<&[u8]>) -> Imported {
    let options = Options {
        name: "test",
        target: None,
        hosts: &[],
        has_resources: false,
        deletes_collections: false,
        recognizes_forms: true,
        varies_pauses: true,
        logs_in_once: false,
        replay: None,
        environment: None,
        accounts: None,
        sessions: &[],
        read_file: &|_| file.map(<[u8]>::to_vec),
    };
    import(plan.as_ref(), &options).unwrap()
}

#[track_caller]
fn assert_difference(imported: &Imported, expected: &str) {
    let differences = imported.report.differences().join("\n");
    assert!(differences.contains(expected), "`{expected}` is missing from:\n{differences}");
}

#[test]
fn a_plan_is_read_in_the_encoding_that_it_declares() {
    let group = element("ThreadGroup", &[("ThreadGroup.num_threads", "1")], &[http_sampler("/")]);
    let plan = plan(group).replace("testname='HTTPSamplerProxy'", "testname='Köln'");

    for (declared, actual) in [("ISO-8859-1", "latin1"), ("UTF-16", "utf-8")] {
        let text = format!("<?xml version='1.0' encoding='{declared}'?>{plan}");
        let bytes = hyperscale_charset::Encoding::named(actual).unwrap().encode(&text);

        let imported = import_plan(bytes, None);

        assert!(imported.text.contains("Köln"), "{}", imported.text);
    }
}

#[test]
fn a_data_file_that_is_not_utf_8_needs_its_file_encoding() {
    let import_with = |encoding| {
        let properties = [("filename", "users.csv"), ("fileEncoding", encoding)];
        let children = [element("CSVDataSet", &properties, &[]), http_sampler("/${user}")];
        import_group(&children, Some(b"user\nzo\xeb\n"))
    };

    let unnamed = import_with("");
    let named = import_with("Cp1252");

    assert_difference(&unnamed, "cannot read `users.csv`: line 2 is not valid UTF-8");
    assert_eq!(named.files["test.files/1-users.csv"], "user\nzoë\n".as_bytes());
}

#[test]
fn an_include_that_is_left_out_is_reported_with_its_cause() {
    let include = element("IncludeController", &[("IncludeController.includepath", "a.jmx")], &[]);
    let children = [include, http_sampler("/")];
    let includes_itself = plan(element("TestFragmentController", &[], &children));

    let missing = import_group(&children, None);
    let damaged = import_group(&children, Some(b"<a>\x81</a>".as_slice()));
    let recursive = import_group(&children, Some(includes_itself.as_bytes()));

    assert_difference(&missing, "its file is not beside the plan");
    assert_difference(&damaged, "its file cannot be decoded: line 1 is not valid UTF-8");
    assert_difference(&recursive, "includes are nested more than 8 levels deep");
}

#[test]
fn a_module_that_runs_itself_is_reported_as_nested_too_deeply() {
    let module = "
        <ModuleController>
          <collectionProp name='ModuleController.node_path'>
            <stringProp>Root</stringProp>
            <stringProp>TestPlan</stringProp>
            <stringProp>ThreadGroup</stringProp>
            <stringProp>GenericController</stringProp>
          </collectionProp>
        </ModuleController>";
    let controller = element("GenericController", &[], &[module.to_owned()]);

    let imported = import_group(&[controller, http_sampler("/")], None);

    assert_difference(&imported, "a module that is nested more than 8 levels deep");
}

#[test]
fn processors_are_reported_if_a_csv_header_turns_their_constant_into_a_variable() {
    let constants = "
        <Arguments>
          <collectionProp name='Arguments.arguments'>
            <elementProp>
              <stringProp name='Argument.name'>limit</stringProp>
              <stringProp name='Argument.value'>60</stringProp>
            </elementProp>
          </collectionProp>
        </Arguments>";
    let extractor = [("HtmlExtractor.refname", "item"), ("HtmlExtractor.expr", "#item${limit}")];
    let children = [
        constants.to_owned(),
        element("CSVDataSet", &[("filename", "limits.csv")], &[]),
        element("ConstantThroughputTimer", &[("throughput", "${limit}")], &[]),
        element("HtmlExtractor", &extractor, &[]),
        element("DurationAssertion", &[("DurationAssertion.duration", "${limit}")], &[]),
        http_sampler("/"),
    ];

    let imported = import_group(&children, Some(b"limit\n30\n".as_slice()));

    for property in ["throughput", "HtmlExtractor.expr", "DurationAssertion.duration"] {
        assert_difference(&imported, &format!("`{property}` is not known before the test runs"));
    }
}

#[test]
fn jexl_sets_its_result_variable_like_jexl3() {
    let jexl = import_group(&[http_sampler("/${__jexl(2 * 3,total)}/${total}")], None);
    let jexl3 = import_group(&[http_sampler("/${__jexl3(2 * 3,total)}/${total}")], None);

    assert_eq!(jexl.text, jexl3.text);
}

#[test]
fn only_a_single_sampler_gets_the_default_time_to_finish_after_the_duration() {
    let timed_plan = |samplers: usize| {
        let group = element(
            "ConcurrencyThreadGroup",
            &[("TargetLevel", "2"), ("RampUp", "0"), ("Hold", "5")],
            &vec![http_sampler("/"); samplers],
        );
        plan(group)
    };

    let short = import_plan(timed_plan(1), None).text;
    let long = import_plan(timed_plan(2), None).text;

    assert!(!short.contains("graceful_stop"), "{short}");
    assert!(long.contains("graceful_stop: 1s"), "{long}");
    assert!(long.contains("JMeter finishes the current sampler"), "{long}");
}
