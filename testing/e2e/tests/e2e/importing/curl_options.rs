//! The importer knows all options of curl. `testing/differential/run imports` compares requests.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World};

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
