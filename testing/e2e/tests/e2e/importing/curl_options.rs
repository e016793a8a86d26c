//! Generated and saved inputs, judged by JMeter, curl, and Newman. See `tests/judges`.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};
use serde_json::Value;

/// Returns the judge's output, and the number of cases that agree without a listed difference.
fn judged(arguments: &[&str]) -> (String, u64) {
    let (world, judges) = (World::new(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/judges"));
    let mut command = world.of("python3");
    command.current_dir(judges).args(["-B", "judge.py", "--binary", crate::HYPERSCALE]);
    let ended = Process::start(command.args(arguments)).end(10 * WITHIN);
    ended.expect(0);
    let counts: Value = serde_json::from_str(ended.stdout.lines().last().unwrap()).unwrap();
    (ended.stdout.clone(), counts["equal"].as_u64().unwrap())
}

#[needs("jmeter", "java", "python3", "system:linux")]
#[test]
fn generated_plans_send_what_jmeter_sends() {
    let (output, equal) = judged(&["jmeter"]);

    assert!(equal >= 27, "{output}");
}

#[needs("curl", "jq", "pwsh", "python3", "system:linux")]
#[test]
fn generated_commands_send_what_curl_sends() {
    let (output, equal) = judged(&["curl"]);

    assert!(equal >= 27, "{output}");
}

#[needs("node", "npm:newman", "python3", "system:linux")]
#[test]
fn generated_collections_send_what_newman_sends() {
    let (output, equal) = judged(&["postman"]);

    assert!(equal >= 27, "{output}");
}

#[needs("jmeter", "java", "python3", "system:linux")]
#[test]
fn plans_with_doubtful_elements_send_what_jmeter_sends_or_list_the_difference() {
    let (output, _) = judged(&["jmeter", "--files", "plans"]);

    let others: Vec<&str> =
        output.lines().filter_map(|it| it.split_once(".jmx: listed;")).map(|it| it.0).collect();
    assert_eq!(
        others,
        ["assert-sub", "defaults-order", "extract-sub", "resources-filter"],
        "{output}"
    );
}

#[needs("node", "npm:newman", "python3", "system:linux")]
#[test]
fn nested_variables_and_an_empty_token_are_sent_as_by_newman() {
    assert_eq!(judged(&["postman", "--files", "collections"]).1, 1);
}

#[needs("curl")]
#[test]
fn each_option_of_curl_takes_as_many_words_as_in_curl() {
    let world = World::new();
    let help = Process::start(world.of("curl").args(["--help", "all"])).end(WITHIN);
    let option = regex::Regex::new(r"(?m)^ +(?:(-.), )?(--\S+)( [<\[])?").unwrap();
    let mut commands = Vec::new();
    for found in
        option.captures_iter(&help.stdout).filter(|it| !["--url", "--next"].contains(&&it[2]))
    {
        let value = if found.get(3).is_some() { "7" } else { "" };
        let names = [found.get(1), found.get(2)].into_iter().flatten();
        commands.extend(
            names.map(|name| format!("curl '{}' {value} http://a.example/", name.as_str())),
        );
    }
    world.write("all.sh", commands.join("\n"));

    let ended = world.run(["import", "all.sh", "-o", "all.yaml"]);

    ended.expect(0);
    assert!(commands.len() > 250, "{help}");
    assert!(ended.stderr.contains(&format!(" of {} requests", commands.len())), "{ended}");
    for wrong in ["has no option", "lacks its value", "no URL", "0.0.0.7"] {
        assert!(!ended.stderr.contains(wrong), "{ended}");
    }
}
