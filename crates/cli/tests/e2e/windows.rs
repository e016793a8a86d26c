//! Features that need Unix are refused by name, with a pointer to WSL.

use hyperscale_testkit::{Receiver, World};

const REFUSAL: &str = "does not support locustfiles";

fn world_with_locustfile() -> World {
    let world = World::new();
    world.run(["new", "locustfile.py"]).expect(0);
    world
}

#[test]
fn each_local_command_refuses_a_locustfile() {
    let world = world_with_locustfile();

    for command in ["run", "validate", "plan", "capacity"] {
        world.run([command, "locustfile.py"]).refuses(104, &[REFUSAL, "WSL"]);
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
