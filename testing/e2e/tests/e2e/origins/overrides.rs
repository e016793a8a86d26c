//! Overrides for URLs, lists of URLs, scripts, and locustfiles.

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::{header_values, once, run, site, targets_of};

#[test]
fn a_new_target_moves_a_url_and_a_list_with_one_origin() {
    let world = World::new();
    let (old, new) = (site(), site());
    world.write("one.txt", format!("{}/b\n", old.url()));
    world.write("two.txt", format!("{0}/a\n{0}/b\n{1}/c\n", old.url(), new.url()));
    let flags = format!("-n 1 --set target={}", new.url());

    run(&world, &format!("{}/a?q=1 {flags}", old.url())).expect(0);
    run(&world, &format!("one.txt {flags}")).expect(0);
    run(&world, &format!("two.txt {flags}")).refuses(104, &["several origins"]);

    assert_eq!(targets_of(&new), ["/a?q=1", "/b"]);
    assert_eq!(old.connection_count(), 0);
}

#[test]
fn a_header_on_the_command_line_replaces_the_credentials_of_the_test() {
    let world = World::new();
    let api = site();
    let defaults = "defaults: { auth: { bearer: old }, headers: { X-Team: old } }";
    world.write("test.yaml", format!("target: {}\n{defaults}\n{}", api.url(), once("{ get: / }")));

    run(&world, "test.yaml -H authorization:new -H x-team:new").expect(0);

    for name in ["authorization", "x-team"] {
        assert_eq!(header_values(&api, name), [Some("new".to_owned())], "{name}");
    }
}

#[test]
fn a_default_or_a_metric_that_no_step_uses_is_refused() {
    let world = World::new();
    let api = site();
    world.write("idle.yaml", format!("target: {}\n{}", api.url(), once("{ pause: 1ms }")));
    let steps = "{ get: / }, { record: { sold: 1 } }";
    world.write("busy.yaml", format!("target: {}\n{}", api.url(), once(steps)));
    let sets = ["defaults.pause=1ms", "defaults.http.referer=true", "metrics.sold=counter"];

    for set in sets {
        run(&world, &format!("idle.yaml --set {set}")).refuses(104, &["has no effect"]);
    }
    run(&world, &format!("busy.yaml --set {}", sets.join(" --set "))).expect(0);
}

#[test]
fn a_script_refuses_the_overrides_that_it_would_ignore() {
    let world = World::new();
    let old = site();
    let code = format!(
        "import http from 'k6/http'; export default () => {{ http.get('{}'); }};",
        old.url()
    );
    world.write("test.js", &code);
    let scenario =
        "{ executor: 'constant-arrival-rate', rate: 1, duration: '1s', preAllocatedVUs: 1 }";
    world.write(
        "rate.js",
        format!("{code} export const options = {{ scenarios: {{ s: {scenario} }} }};"),
    );

    for (line, words) in [
        ("test.js --set target=http://127.0.0.1:1", "-e BASE_URL"),
        ("test.js --host http://127.0.0.1:1", "-e BASE_URL"),
        ("test.js --set vars.x=1", "-e NAME=VALUE"),
        ("test.js --set defaults.timeout=1s", "defaults.timeout"),
        ("test.js --set defaults={headers:{a:b}}", "has no effect"),
        ("test.js --set workflows.main.load=once", "--vus"),
        ("test.js --vus 2", "add --duration"),
        ("test.js --rate 5 --iterations 2", "exclude each other"),
        ("rate.js --vus 2", "no effect on `scenarios`"),
        ("rate.js --vus 2 --duration 1s", "would replace the rate"),
    ] {
        run(&world, line).refuses(104, &[words]);
    }
    assert_eq!(old.connection_count(), 0);
}

#[needs("locust")]
#[test]
fn a_locustfile_sends_nothing_to_the_host_that_a_flag_has_replaced() {
    let world = World::new().with_python();
    let (old, new) = (site(), site());

    for class in ["HttpUser", "FastHttpUser"] {
        let code = format!(
            "from locust import *
class Shopper({class}):
    host = '{0}'
    @task
    def buy(self):
        self.client.get('/redirect?{0}/a')
        self.client.get('{0}/b')
",
            old.url()
        );
        world.write("locustfile.py", code);

        let ended = run(&world, &format!("locustfile.py --smoke --host {}", new.url()));

        assert!(ended.stdout.contains("--host has replaced"), "{ended}");
    }
    run(&world, &format!("locustfile.py --set target={}", new.url())).refuses(104, &["--host"]);
    run(&world, "locustfile.py --set defaults.timeout=1s").refuses(104, &["defaults.timeout"]);
    run(&world, "locustfile.py --rps 5").refuses(104, &["--rate"]);

    assert_eq!(new.requests().len(), 2);
    assert_eq!(old.connection_count(), 0);
}
