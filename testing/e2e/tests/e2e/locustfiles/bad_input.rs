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
        ("-u 1", "add --headless"),
        ("--headless --web-port 1", "--web-port is not supported"),
        ("--headless --master", "--master is not supported"),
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
fn load_that_depends_on_the_running_test() {
    let (world, line) = (World::new(), "run FILE --cores 1");
    let shape = |users: &str| {
        let tick =
            format!("def tick(self): return ({users}, 1) if self.get_run_time() < 60 else None");
        format!("{}class Shape(LoadTestShape):\n    {tick}", task("Shape.seen = 2; time.sleep(1)"))
    };
    refuses(
        &world,
        (&shape("self.runner.stats.num_requests"), line),
        104,
        &["`runner.stats` at locustfile.py:7"],
    );
    refuses(
        &world,
        (&shape("getattr(self, 'seen', 1)"), line),
        107,
        &["locustfile.py:7 wants another load"],
    );
    refuses(
        &world,
        (&task("self.environment.runner.start(99, 9)"), line),
        107,
        &["number of users at locustfile.py:5"],
    );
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
