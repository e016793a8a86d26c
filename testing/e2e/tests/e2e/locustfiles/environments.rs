//! The Python environment that a locustfile gets. The unit tests in Python cover the rules.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use hyperscale_testkit::SmallCluster;

use super::*;
use crate::playground::Playground;

/// Creates the virtual environment `$1`, which sees the packages of the installed `locust`.
const CREATE_VENV: &str = r#"
set -e
python=$(sed -n '1s/^#!//p' "$(command -v locust)")
packages='import site; print(site.getsitepackages()[0])'
"$python" -m venv --without-pip "$1"
"$python" -c "$packages" > "$("$1/bin/python" -c "$packages")/locust.pth"
"#;

/// A task that tells the target the name of its environment.
const SEND_ENVIRONMENT: &str = "import sys; self.client.get('/' + os.path.basename(sys.prefix))";

/// Returns the interpreter of a new environment that has Locust.
fn venv_with_locust(world: &World, name: &str) -> PathBuf {
    Process::start(world.shell(CREATE_VENV).arg(name)).end(WITHIN).expect(0);
    world.path(name).join("bin/python")
}

/// Returns the interpreter of a new environment that has no packages.
fn empty_venv(world: &World) -> PathBuf {
    let words = ["-m", "venv", "--without-pip", "empty"];
    Process::start(world.of("python3").args(words)).end(WITHIN).expect(0);
    world.path("empty/bin/python")
}

#[needs("locust", "python3")]
#[test]
fn a_projects_venv_is_used_without_activation() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task(SEND_ENVIRONMENT));
    venv_with_locust(&world, ".venv");
    let mut command = world.command();
    command.env("HYPERSCALE_PYTHON", empty_venv(&world));

    command.args(["run", "test/locustfile.py", "-n", "1", "-H", &target.url]);
    Process::start(&mut command).end(WITHIN).expect(0);

    assert_eq!(target.paths(), ["/.venv"]);
}

#[needs("locust")]
#[test]
fn neither_client_nor_worker_installs_the_requirements_of_the_application() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &task("self.client.get('/')"));
    world.write("requirements.txt", "--no-index\nshop-backend==1.0\n");

    let line = format!("submit FILE -n 1 --watch --gate {}", cluster.control.api);
    let (ended, _) = run(&world, &line, &target.url);

    ended.expect(0);
    assert_eq!(target.count("/"), 1);
}

#[needs("locust", "python3")]
#[test]
fn a_failed_install_is_tried_once_and_the_job_names_its_worker_and_cause() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let control = world.control();
    write(&world, &task("self.client.get('/')"));
    let uv = world.write("uv", "#!/bin/sh\necho started >> \"$0.log\"; echo no index; exit 1");
    std::fs::set_permissions(uv, std::fs::Permissions::from_mode(0o755)).unwrap();

    let mut worker = world.command();
    worker.env("PATH", world.path("")).env("XDG_CACHE_HOME", world.path("cache"));
    worker.env("HYPERSCALE_PYTHON", empty_venv(&world));
    worker.args(["worker", "--name", "offline", "--cores", "1", "--join", &control.nodes]);
    worker.args(["--certs", "data/development-certificates/worker"]);
    let _worker = Process::start(&mut worker);
    control.until_free(1);

    let line = format!("submit FILE -n 1 --watch --gate {}", control.api);
    let (ended, summary) = run(&world, &line, &target.url);

    assert!(summary["cause"].to_string().contains("no index (on offline)"), "{ended}");
    assert_eq!(std::fs::read_to_string(world.path("uv.log")).unwrap(), "started\n");
}

#[needs("locust")]
#[test]
fn a_playground_runs_a_locustfile_with_the_chosen_interpreter() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task(SEND_ENVIRONMENT));
    let mut command = world.command();
    command.env("HYPERSCALE_PYTHON", venv_with_locust(&world, "chosen"));
    let flags = ["--gates", "1", "--workers", "1", "--allow-python"];
    let playground = Playground::start_with(&world, command, &flags);

    let line = format!("submit FILE -n 1 --watch --gate {}", playground.gates());
    let (ended, _) = run(&world, &line, &target.url);

    ended.expect(0);
    assert_eq!(target.paths(), ["/chosen"]);
}

#[needs("locust", "system:linux")]
#[test]
fn the_memory_of_a_process_that_python_forks_counts_toward_the_limit() {
    let world = World::new().with_python();
    let target = Recorder::start();
    let control = world.control();
    let worker = world.worker_with(&control, &["--cores", "1", "--memory", "256MiB"]);
    control.until_free(1);
    let allocate = "'import time; data = b\"x\" * (256 << 20); time.sleep(99)'";
    let code =
        format!("import subprocess, sys; subprocess.run([sys.executable, '-c', {allocate}])");
    write(&world, &task(&code));

    let line = format!("submit FILE -u 1 -d 5m --gate {}", control.api);
    start(&world, &line, &target.url).end(WITHIN).expect(0);

    worker.stderr.wait_for("almost out of memory", &worker.stdout);
}

#[needs("locust")]
#[test]
fn a_link_named_locust_runs_with_the_locust_that_it_hides() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("self.client.get('/'); time.sleep(60)"));
    std::fs::create_dir(world.path("links")).unwrap();
    std::os::unix::fs::symlink(world.command().get_program(), world.path("links/locust")).unwrap();

    let line = format!(
        "PATH=$PWD/links:$PATH; locust -f test/locustfile.py --headless -t 2s -H {} --out json=out.json",
        target.url
    );
    let mut command = world.shell(&line);
    Process::start(command.env("HYPERSCALE_PYTHON", empty_venv(&world))).end(WITHIN).expect(0);

    assert_eq!(target.paths(), ["/"]);
    assert_eq!(read_json(&world.path("out.json"))["totals"]["requests"], 1);
}

#[needs("locust", "python3")]
#[test]
fn an_old_locust_is_replaced_only_with_the_variable_that_its_refusal_names() {
    let world = World::new();
    write(&world, &task("pass"));
    // Without an index, the installer can only say what it was asked for.
    world.write("requirements.txt", "--no-index\nlocust==2.8.6\n");
    let python = empty_venv(&world);
    let run_with = |upgrade: &str| {
        let mut command = world.command();
        command.env("HYPERSCALE_PYTHON", &python).env("HYPERSCALE_UPGRADE_LOCUST", upgrade);
        command.env("XDG_CACHE_HOME", world.path("cache"));
        Process::start(command.args(["run", "test/locustfile.py"])).end(WITHIN)
    };

    run_with("").refuses(104, &["requires locust==2.8.6", "HYPERSCALE_UPGRADE_LOCUST=true"]);
    run_with("true").refuses(104, &["using a supported Locust", "cannot install"]);
}
