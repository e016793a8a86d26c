//! What k6 cannot judge about scripts with many VUs: clusters, secrets, and the choice of a dialect.
//! `testing/differential/run k6 crowds` compares the rest.

use hyperscale_testkit::{
    Ended, Process, Recorder, SmallCluster, WITHIN, World, free_addresses, read_json,
};

use crate::playground::Playground;

const IMPORTS: &str = "import http from 'k6/http'; import exec from 'k6/execution';
import { sleep } from 'k6'; import { SharedArray } from 'k6/data';";

/// Runs a script, whose own code begins in line 3. `$U` stands for the target.
fn run(
    world: &World,
    script: &str,
    target: &Recorder,
    words: &[&str],
    env: &[(&str, &str)],
) -> Ended {
    world.write("test.js", format!("{IMPORTS}\n{}", script.replace("$U", &target.url)));
    let mut command = world.command();
    Process::start(command.args(words).arg("test.js").envs(env.iter().copied())).end(WITHIN)
}

fn files_with(folder: &std::path::Path, text: &str) -> usize {
    let count = |path: std::path::PathBuf| match path.is_dir() {
        true => files_with(&path, text),
        // A node may have removed it meanwhile.
        false => {
            std::fs::read(path).map_or(0, |it| String::from_utf8_lossy(&it).contains(text).into())
        }
    };
    std::fs::read_dir(folder).unwrap().map(|entry| count(entry.unwrap().path())).sum()
}

#[test]
fn a_shared_array_is_built_once_and_stored_encrypted_if_the_script_has_secrets() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 2);
    world.write("names.txt", "ANN,BOB,CAT,DAN");
    let script = "const users = new SharedArray('users', () => (console.log('built'), open('names.txt')
            .toLowerCase().split(',').map((name) => `${name}-${__ENV.API_TOKEN}-${Math.random()}`)));
        new SharedArray('derived', () => [__ENV.API_TOKEN.toUpperCase()]);
        export const options = { vus: 2, iterations: 4 };
        export const setup = () => void users.forEach((it) => http.get(`$U/setup/${it}`));
        export default () => http.get(`$U/use/${users[exec.scenario.iterationInTest]}`);";

    let words = ["submit", "--watch", "--gate", &cluster.control.api];
    let ended = run(&world, script, &target, &words, &[("API_TOKEN", "hunter22")]);

    ended.expect(0);
    let mut paths = target.paths();
    paths.sort();
    let (made, used) = paths.split_at(4);
    assert!(made[0].starts_with("/setup/ann-hunter22-0."), "{made:?}");
    assert_eq!(used, made.iter().map(|it| it.replace("setup", "use")).collect::<Vec<_>>());
    assert_eq!(ended.stderr.matches("built").count(), 1, "{ended}");
    let stored =
        ["HUNTER22", "hunter22", "ANN,BOB"].map(|it| files_with(&world.path("data"), it) > 0);
    assert_eq!(stored, [false, false, true]);
}

#[test]
fn an_array_of_each_vu_can_read_its_file_and_is_reported() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("name.txt", "ann");
    let script = "const own = new SharedArray(`of ${__VU}`, () => [open('name.txt') + __VU]);
        export default () => http.get(`$U/${own[0]}`);";

    let ended = run(&world, script, &target, &["run"], &[]);

    ended.expect(0);
    assert_eq!(target.paths(), ["/ann1"]);
    assert!(ended.stderr.contains("a SharedArray was not uploaded"), "{ended}");
}

#[test]
fn a_copy_of_the_environment_on_a_cluster_causes_a_warning() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let script = "const all = { ...__ENV }; export default () => http.get(`$U/${all.SHOP}`);";

    let words = ["submit", "--watch", "--gate", &cluster.control.api];
    let ended = run(&world, script, &target, &words, &[("SHOP", "eu")]);

    ended.expect(0);
    assert_eq!(target.paths(), ["/eu"]);
    assert!(ended.stdout.contains("on a cluster, `__ENV` lists only"), "{ended}");
}

#[test]
fn a_variable_that_did_not_travel_ends_the_test_and_names_the_flag() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let submit = ["submit", "--watch", "--gate", &cluster.control.api];
    let env = [("DEV_HOST", "dev")];
    let reads = [
        "__ENV['dev_host'.toUpperCase()]",
        "({ ...__ENV })['dev'.toUpperCase() + '_HOST']",
        "Object.entries(__ENV).find(([name]) => name.startsWith('DEV_'))?.[1]",
    ];
    for read in reads {
        let at_init = format!("const to = {read}; export default () => http.get(`$U/${{to}}`)");
        let later =
            format!("export default () => {{ try {{ http.get(`$U/${{{read}}}`) }} catch {{}} }}");
        for script in [&at_init, &later] {
            let ended = run(&world, script, &target, &submit, &env);

            ended.expect(108);
            let text = ended.to_string();
            assert!(text.contains("test.js:3:") && text.contains("-e DEV_HOST=VALUE"), "{ended}");
        }
        run(&world, &later, &target, &[&submit[..], &["-e", "DEV_HOST=dev"]].concat(), &env)
            .expect(0);
        run(&world, &later, &target, &["run"], &env).expect(0);
    }
    assert_eq!(target.paths(), ["/dev"; 6]);
}

#[test]
fn the_whole_environment_is_seen_but_neither_stored_nor_shown_with_its_secrets() {
    let (world, target) = (World::new(), Recorder::start());
    let script = "export const options = { ext: { hyperscale: { notSecret: ['TOKEN_URL'] } } };
        const get = (name) => __ENV[name.toUpperCase()];
        __ENV.COUNT = 5;
        export default () => console.log(get('my_token'), get('token_url'), get('token_ttl'), typeof __ENV.COUNT);";
    let env = [
        ("MY_TOKEN", "hunter22"),
        ("TOKEN_URL", "auth.test"),
        ("TOKEN_TTL", "an hour"),
        ("OTHER", "unrelated"),
    ];

    let words =
        ["run", "--not-secret", "TOKEN_TTL", "--out", "html=report.html", "--out", "json=out.json"];
    let ended = run(&world, script, &target, &words, &env);

    ended.expect(0);
    assert!(ended.stderr.contains("*** auth.test an hour string"), "{ended}");
    assert_eq!(["hunter22", "unrelated"].map(|text| files_with(&world.path(""), text)), [0, 0]);
}

#[test]
fn a_difference_from_k6_is_named_once_with_its_line_unless_a_dialect_is_chosen() {
    let (world, target) = (World::new(), Recorder::start());
    let cluster = SmallCluster::start(&world, 2);
    let script = |choice: &str| {
        format!(
            "export const options = {{ vus: 4, iterations: 8, ext: {{ hyperscale: {{ {choice} }} }} }};
            export default () => http.get(`$U/${{http.get('$U/a b').url.endsWith('%20b') ? 'k6' : 'own'}}`);"
        )
    };
    let submit = ["submit", "--watch", "--out=json=out.json", "--gate", &cluster.control.api];
    let rows: [(&str, &[&str], &str, usize); 7] = [
        ("", &["run", "-q"], "/own", 1),
        ("likeK6: false", &["run", "-q"], "/own", 0),
        ("likeK6: true", &["run", "-q"], "/k6", 0),
        ("likeK6: false", &["run", "-q", "--like-k6"], "/k6", 0),
        ("likeK6: true", &submit, "/k6", 0),
        ("", &[&submit[..], &["--like-k6"]].concat(), "/k6", 0),
        ("", &submit, "/own", 1),
    ];
    for (choice, words, path, warnings) in rows {
        let before = target.count(path);

        let ended = run(&world, &script(choice), &target, words, &[]);

        ended.expect(0);
        assert_eq!(target.count(path) - before, 8, "{ended}");
        let shown = if words[0] == "run" { &ended.stderr } else { &ended.stdout };
        assert_eq!(
            shown.matches("! test.js:4:").count() + shown.matches("warning: test.js:4:").count(),
            warnings,
            "{ended}"
        );
    }
    let warnings = &read_json(&world.path("out.json"))["script_warnings"];
    assert!(
        warnings[0].as_str().unwrap().contains("k6 differs for a URL with a space"),
        "{warnings}"
    );
}

#[test]
fn each_call_that_meets_a_difference_is_named_with_its_line() {
    let (world, target) = (World::new(), Recorder::start());
    let get = |params: &str| format!("http.get('$U', {params})");
    let of_init = [
        ("import { Counter } from 'k6/metrics'; new Counter('a')".to_owned(), "a metric whose"),
        ("exec.vu.idInTest".to_owned(), "`check()`, `group()`"),
        ("exec.scenario.name".to_owned(), "`exec.scenario`"),
    ];
    let of_iteration = [
        (get("{ headers: { a: undefined } }"), "a header whose"),
        (get("{ timeout: null }"), "a parameter such as"),
        (get("{ tags: { a: null } }"), "a tag that is"),
        (get("{ tags: { url: 'a' } }"), "a request with its own tag"),
        (get("{ tags: 'a' }"), "a string in place of tags"),
        (get("{ cookies: { a: 'é' } }"), "a cookie with JSON"),
        ("http.post('$U', 7)".to_owned(), "a number or a boolean"),
        ("http.get('http://[')".to_owned(), "a URL that cannot"),
        ("http.get('$U/100%')".to_owned(), "a URL with a line break"),
        ("http.get('$U/é')".to_owned(), "a URL with a space"),
        ("jar.set('$U', 's', '1', { secure: true }); http.get('$U')".to_owned(), "a `Secure`"),
        (
            "jar.set('$U', 'p', '1', { path: '/' }); jar.delete('$U/a/b', 'p')".to_owned(),
            "`delete()`",
        ),
        ("jar.set('$U', 'e', '1', { expires: '2099-01-01T00:00:00Z' })".to_owned(), "an ISO date"),
        ("http.file(new Uint8Array(1))".to_owned(), "`http.file()` with a typed"),
        ("http.file('a', 'a', undefined)".to_owned(), "`http.file()` with `undefined`"),
        ("http.get('$U').json('')".to_owned(), "`res.json('')`"),
        ("parseHTML('<p>').find('[id=7]')".to_owned(), "a selector such as"),
        ("sha1('a')".to_owned(), "a hash without"),
        ("open('test.js')".to_owned(), "`open()`, `require()`"),
        ("rows.sort()".to_owned(), "`sort()`"),
        ("exec.test.options.iterations".to_owned(), "`vus`, `iterations`"),
    ];
    let mut lines = vec![
        "import { parseHTML } from 'k6/html'; import { sha1 } from 'k6/crypto';".to_owned(),
        "export const options = { iterations: 2 }; const rows = new SharedArray('a', () => [1]);"
            .to_owned(),
    ];
    let mut wanted = Vec::new();
    for (at, (code, subject)) in of_init.iter().chain(&of_iteration).enumerate() {
        if at == of_init.len() {
            lines.push("export default () => { const jar = http.cookieJar();".to_owned());
        }
        lines.push(if at == 0 {
            format!("{code};")
        } else {
            format!("try {{ {code} }} catch {{}}")
        });
        wanted.push((format!("test.js:{}:", lines.len() + 2), format!("k6 differs for {subject}")));
    }

    let ended = run(&world, &(lines.join("\n") + "}"), &target, &["run", "-q"], &[]);

    wanted.retain(|(place, words)| {
        ended.stderr.lines().filter(|it| it.contains(place) && it.contains(words)).count() != 1
    });
    assert!(wanted.is_empty(), "{wanted:#?}\n{ended}");
}

#[test]
fn a_ramp_needs_no_more_vus_than_in_k6() {
    let (world, target) = (World::new(), Recorder::start());
    let script = "export const options = { scenarios: {
            early: { executor: 'constant-vus', vus: 1, duration: '0.8s', gracefulStop: '0s' },
            ramp: { executor: 'ramping-vus', startVUs: 0, gracefulStop: '0s',
                stages: [{ duration: '1s', target: 1 }, { duration: '2s', target: 1 }] } } };
        export default () => { http.get(`$U/${exec.scenario.name}/${__VU}`); sleep(9) };";

    let ended = run(&world, script, &target, &["run", "-q", "--like-k6"], &[]);

    assert_eq!(target.paths().last().unwrap(), "/ramp/1", "{ended}");
}

#[test]
fn an_abort_in_one_datacenter_interrupts_the_others() {
    let (world, target) = (World::new(), Recorder::start());
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "1"];
    let playground = Playground::start(&world, &sizes);
    let script = "export const options = { vus: 4, duration: '25s',
            ext: { hyperscale: { run: { datacenters: ['dc-0', 'dc-1'], split: 'even' } } } };
        export default () => { if (__VU === 1) exec.test.abort('enough'); sleep(20); http.get('$U/late') };
        export const teardown = () => http.get('$U/teardown');";

    let ended =
        run(&world, script, &target, &["submit", "--watch", "--gate", &playground.gates()], &[]);

    ended.expect(108);
    assert_eq!(target.paths(), ["/teardown"], "{ended}");
}

#[test]
fn init_code_that_creates_a_topic_reaches_the_broker_before_any_load() {
    let (world, target) = (World::new(), Recorder::start());
    let script = format!(
        "import {{ Connection }} from 'k6/x/kafka';
        if (__VU === 0) new Connection({{ address: '{}' }}).createTopic({{ topic: 'a' }});
        export default () => http.get('$U/load');",
        free_addresses(1)[0]
    );

    run(&world, &script, &target, &["validate"], &[]).expect(0);
    let ended = run(&world, &script, &target, &["run", "--force"], &[]);

    ended.refuses(107, &["refused"]);
    assert_eq!(target.paths(), [""; 0]);
}
