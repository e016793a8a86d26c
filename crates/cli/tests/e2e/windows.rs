//! Features that need Unix are refused by name, with a pointer to WSL.

use std::fs::File;

use hyperscale_api_server::COMPILE_DRAFT;
use hyperscale_testkit::{Process, Receiver, WITHIN, World};
use serde_json::{Value, json};

const REFUSAL: &str = "does not support locustfiles";

fn world_with_locustfile() -> World {
    let world = World::new();
    world.run(["new", "locustfile.py"]).expect(0);
    world
}

#[test]
fn each_local_command_refuses_a_locustfile() {
    let world = world_with_locustfile();

    for command in ["run", "validate", "plan", "capacity --max-rate 10/s"] {
        world.run(command.split(' ').chain(["locustfile.py"])).refuses(104, &[REFUSAL, "WSL"]);
    }
}

#[test]
fn submit_refuses_a_locustfile_before_it_contacts_the_gate() {
    let world = world_with_locustfile();
    let gate = Receiver::start();

    let detached = world.run(["submit", "locustfile.py", "--gate", &gate.address]);
    let watched = world.run(["submit", "locustfile.py", "--gate", &gate.address, "--watch"]);

    detached.refuses(104, &[REFUSAL, "WSL"]);
    watched.refuses(104, &[REFUSAL, "WSL"]);
    assert!(gate.received().is_empty(), "{:?}", gate.received());
}

#[test]
fn the_locust_command_refuses_once_in_each_mode() {
    let world = world_with_locustfile();

    for line in ["locust", "locust --headless", "locust --master", "locust --worker --processes 2"]
    {
        let ended = world.run(line.split(' '));

        ended.refuses(2, &["WSL"]);
        assert_eq!(ended.stderr.matches(REFUSAL).count(), 1, "{ended}");
    }
}

#[test]
fn the_help_of_the_locust_command_says_why_it_lacks_flags() {
    let help = World::new().run(["locust", "--help"]);

    help.expect(0);
    assert!(help.stdout.contains("Usage:") && help.stdout.contains(REFUSAL), "{help}");
}

#[test]
fn nodes_and_the_playground_are_refused() {
    let world = World::new();

    for command in ["serve", "gate", "manager", "worker", "playground"] {
        world.run([command]).refuses(104, &["does not support", "WSL"]);
    }
}

/// The gate of the web UI starts this process for each script that a user wants to run.
#[test]
fn the_web_ui_refuses_a_script_that_imports_plugins() {
    let world = World::new();
    let script = "import 'hyperscale/plugin'; export default () => {};";
    let draft = json!({ "name": "test.js", "text": script });
    let input = File::open(world.write("draft.json", draft.to_string())).unwrap();

    let compiler = Process::start_with_input(world.command().arg(COMPILE_DRAFT), input.into());
    let ended = compiler.end(WITHIN);

    ended.expect(0);
    let outcome: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert!(outcome["test"]["Err"].to_string().contains("does not support plug-ins"), "{ended}");
}
