//! Local runs on a machine without a browser, which no other worker can join.

use hyperscale_testkit::{Ended, Process, Recorder, WITHIN, World};

const ADVICE: &str = "hyperscale browser setup";

fn run(command: &[&str], name: &str, test: &str) -> Ended {
    let world = World::new();
    world.write(name, test);

    let mut process = world.command();
    process.env("HYPERSCALE_BROWSER_DIR", world.path("no-browser"));
    Process::start(process.args(command).arg(name)).end(WITHIN)
}

#[test]
fn a_browser_scenario_is_refused_before_setup() {
    let target = Recorder::start();
    let script = format!(
        "import http from 'k6/http';
         import {{ browser }} from 'k6/browser';
         export const options = {{ scenarios: {{
           ui: {{ executor: 'shared-iterations', options: {{ browser: {{ type: 'chromium' }} }} }},
         }} }};
         export function setup() {{ http.get('{}/setup') }}
         export default async () => {{ await browser.newPage() }}",
        target.url
    );

    for command in [&["run"][..], &["k6", "run"]] {
        run(command, "test.js", &script).refuses(108, &[ADVICE]);
    }

    assert_eq!(target.count("/setup"), 0);
}

#[test]
fn a_script_that_only_imports_the_browser_runs() {
    let script = "import { browser } from 'k6/browser';
        export function setup() {}
        export default async () => { if (__ENV.UI) await browser.newPage() }";

    run(&["run"], "test.js", script).expect(0);

    let using = run(&["run", "-e", "UI=1"], "test.js", script);
    using.expect(108);
    assert!(using.to_string().contains(ADVICE), "{using}");
}

#[test]
fn a_browser_step_is_refused_before_setup() {
    let target = Recorder::start();
    let test = format!(
        "target: {url}
setup:
  steps:
    - get: /setup
workflows:
  ui:
    load: {{ vus: 1, iterations: 1 }}
    steps:
      - browser:
          open: /page
",
        url = target.url
    );

    run(&["run"], "test.yaml", &test).refuses(99, &[ADVICE]);

    assert_eq!(target.count("/setup"), 0);
}
