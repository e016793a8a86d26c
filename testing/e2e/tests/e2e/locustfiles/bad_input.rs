//! Each mistake gets a message with its place, and leaves no process behind.

use super::*;

const NOWHERE: &str = "http://127.0.0.1:1";

#[track_caller]
fn refuses(world: &World, (code, line): (&str, &str), exit: i32, words: &[&str]) {
    write(world, code);
    let ended = start(world, line, NOWHERE).end(WITHIN);
    ended.expect(exit);
    let said = [&ended.stdout, &ended.stderr]
        .map(|it| it.split_whitespace().collect::<Vec<_>>().join(" "));
    assert!(words.iter().all(|word| said.concat().contains(word)), "{words:?}: {ended}");
    until_processes(world, 0);
}

#[needs("locust")]
#[test]
fn a_file_that_cannot_be_loaded() {
    let world = World::new();
    refuses(&world, ("\n\ndef (:", "run FILE"), 107, &["SyntaxError at locustfile.py:3"]);
    let missing = ["locustfile.py:2", "no_such_package", "requirements.txt"];
    refuses(&world, ("\nimport no_such_package", "locust -f FILE"), 1, &missing);
    refuses(&world, ("\nos.abort()", "run FILE"), 107, &["locustfile.py:2", "SIGABRT"]);
}

#[needs("locust")]
#[test]
fn flags_that_are_not_supported() {
    let (world, code) = (World::new(), task("pass"));
    for (flags, words) in [
        ("--rate 1/s", "need --headless"),
        ("--worker --gate 127.0.0.1:1", "replace --master and --worker"),
        ("--master --threshold failed<1%", "only the workers have"),
        ("--headless --uzers 1", "--uzers"),
    ] {
        refuses(&world, (&code, &format!("locust -f FILE {flags}")), 2, &[words]);
    }
}

#[needs("python3")]
#[test]
fn no_python_or_an_old_locust() {
    let world = World::new();
    write(&world, "");
    let run = |name: &str| {
        let mut command = world.command();
        command.args(["run", "test/locustfile.py"]).env_remove("VIRTUAL_ENV");
        Process::start(command.env(name, world.path(""))).end(WITHIN)
    };
    run("PATH").refuses(104, &["needs Python"]);
    world.write("locust.py", "__version__ = '1.6.0'");
    run("PYTHONPATH").refuses(104, &["Locust 1.6.0", "not supported"]);
}

#[needs("locust")]
#[test]
fn a_task_that_crashes_its_process() {
    let world = World::new();
    for (statement, cores, words) in [
        ("import ctypes; ctypes.string_at(0)", 2, "SIGSEGV"),
        ("os.system('sleep 999 & touch pids/$!'); os._exit(3)", 1, "exit status: 3"),
        ("raise SystemExit(0)", 2, "SystemExit"),
    ] {
        let line = format!("run FILE -u 2 -d 1m --cores {cores}");
        refuses(&world, (&task(statement), &line), 107, &["at locustfile.py:5", words]);
    }
}

#[needs("locust")]
#[test]
fn a_task_that_blocks_its_process() {
    // The expression holds the lock of the interpreter, so no thread of Python could tell.
    let code = task("import re; re.match('(a*)*b', 'a' * 99)");
    refuses(&World::new(), (&code, "run FILE -u 1 -d 2s"), 107, &["blocked", "at locustfile.py:5"]);
}

#[needs("locust")]
#[test]
fn a_shape_that_cannot_be_planned_needs_its_client() {
    let world = World::new();
    let user = task("Shape.seen = 2");
    let idle_user = task("pass");

    for (user, statement, words) in [
        (&idle_user, "self.runner.stats", "`runner.stats` at locustfile.py:7"),
        (&idle_user, "self.runner.environment.stats.total", "reads statistics"),
        (&idle_user, "os.system('touch effect')", "runs a program"),
        (&idle_user, "open('effect', 'w')", "changes a file"),
        (&user, "return getattr(self, 'seen', 1), 1", "depends on `Shape`"),
    ] {
        let code = format!("{user}class Shape(LoadTestShape):\n    def tick(self): {statement}");
        refuses(&world, (&code, "submit FILE --gate 127.0.0.1:1"), 104, &[words, "--watch"]);
    }

    assert!(!world.path("effect").exists());
}

#[needs("locust")]
#[test]
fn a_file_cannot_change_the_users_of_a_rate() {
    let code = task("self.environment.runner.start(99, 9)");
    let line = "run FILE --cores 1 --rate 1/s";
    refuses(&World::new(), (&code, line), 107, &["number of users at locustfile.py:5"]);
}

#[needs("locust")]
#[test]
fn a_killed_client_takes_its_processes_with_it() {
    let (world, target) = (World::new(), Recorder::start());
    write(&world, &task("self.client.get('/'); time.sleep(1)"));
    let mut client =
        start(&world, "locust --headless -f FILE -u 2 -r 2 --processes 2", &target.url);
    target.until_count("/", 2);
    // These are the master, the fork server, and two workers.
    until_processes(&world, 4);
    client.kill();
    until_processes(&world, 0);
    assert_no_files_left(&world);
}
