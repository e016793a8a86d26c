//! Python processes start and end as they do in Locust.

use hyperscale_testkit::missing;

use super::*;

const TWO_PROCESSES: &str = "locust --headless -f FILE -u 2 -r 2 --processes 2";

#[needs("locust")]
#[test]
fn workers_and_their_replacements_share_one_import() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
with open('imports', 'a') as imports:
    imports.write('x')

class Shopper(HttpUser):
    wait_time = constant(0.2)

    @task
    def buy(self) -> None:
        runner = self.environment.runner
        if runner.worker_index == 0 and not os.path.exists('killed'):
            open('killed', 'w').close()
            os.kill(os.getpid(), 9)
        self.client.get(f'/{runner.worker_index}')
";
    write(&world, code);
    let client = start(&world, &format!("{TWO_PROCESSES} --out json=out.json"), &target.url);

    // Only a replacement gets as far as this request.
    target.until_count("/0", 1);
    client.signal(rustix::process::Signal::INT);
    let (ended, summary) = finish(&world, client);

    assert!(missing(&summary["account"][0], "core_lost") > 0.0, "{ended}");
    assert_eq!(std::fs::read_to_string(world.path("imports")).unwrap(), "x", "{ended}");
}

#[needs("locust")]
#[test]
fn run_does_not_share_an_open_file_between_processes() {
    let world = World::new();
    let target = Recorder::start();
    world.write("rows.txt", "/first\n/second\n");
    write(&world, &(task("self.client.get(next(ROWS).strip())") + "ROWS = open('rows.txt')"));

    let (ended, _) = run(&world, "run FILE -u 2 -n 2 --cores 2", &target.url);

    ended.expect(0);
    assert!(ended.stderr.contains("each process imports the locustfile again"), "{ended}");
}

#[needs("locust")]
#[test]
fn constructors_run_in_turn() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
accounts = []

class Shopper(HttpUser):
    wait_time = constant(999)
    tasks = [lambda self: None]

    def __init__(self, environment: object) -> None:
        super().__init__(environment)
        accounts.append(self.client.get(f'/{len(accounts)}'))
";
    write(&world, code);

    let (ended, _) = run(&world, "locust --headless -f FILE -u 4 -r 4 -t 3", &target.url);

    ended.expect(0);
    assert_eq!(target.paths(), ["/0", "/1", "/2", "/3"], "{ended}");
}

#[needs("locust")]
#[test]
fn workers_get_the_options_that_the_master_has_changed() {
    let world = World::new();
    let target = Recorder::start();
    let code = "
@events.test_start.add_listener
def choose(environment, **_) -> None:
    if isinstance(environment.runner, MasterRunner):
        environment.parsed_options.shops = ('north', 'south')
        environment.parsed_options.tags = ['read']

class Shopper(HttpUser):
    wait_time = constant(999)

    @tag('read')
    @task
    def browse(self) -> None:
        options = self.environment.parsed_options
        self.client.get(f'/{options.shops[1]}/{options.processes}')

    @task(99)
    def buy(self) -> None:
        self.client.get('/buy')
";
    write(&world, code);

    let (ended, _) = run(&world, &format!("{TWO_PROCESSES} -t 2"), &target.url);

    ended.expect(0);
    assert_eq!(target.paths(), ["/south/2", "/south/2"], "{ended}");
}

#[needs("locust")]
#[test]
fn the_test_continues_until_its_last_worker_has_quit() {
    for ending in ["runner.quit()", "raise SystemExit(0)"] {
        let world = World::new();
        let target = Recorder::start();
        let code = "
class Shopper(HttpUser):
    wait_time = constant(0.2)
    purchases = 0

    @task
    def buy(self) -> None:
        runner = self.environment.runner
        self.purchases += 1
        self.client.get(f'/{runner.worker_index}/{self.purchases}/')
        if self.purchases == [2, 12][runner.worker_index]:
            ";
        write(&world, &format!("{code}{ending}"));

        let (ended, _) = run(&world, TWO_PROCESSES, &target.url);

        ended.expect(0);
        assert_eq!([target.count("/0/"), target.count("/1/12/")], [2, 1], "{ended}");
        assert_eq!(target.count("/1/1/"), 2, "the first worker's user moves: {ended}");
    }
}

#[needs("locust")]
#[test]
fn a_thread_pool_that_awaits_responses_does_not_keep_its_process_alive() {
    let world = World::new();
    let target = world.target();
    let pool = "from concurrent.futures import ThreadPoolExecutor\nPOOL = ThreadPoolExecutor(2)";
    write(&world, &(task("list(POOL.map(self.client.get, ['/delay/800'] * 2))") + pool));

    let (ended, _) = run(&world, "locust --headless -f FILE -t 2", &target.url(""));

    ended.expect(0);
}

#[needs("locust")]
#[test]
fn an_exit_in_a_task_gives_the_exit_code_of_the_command() {
    for code in [0, 7] {
        let world = World::new();
        let target = Recorder::start();
        write(&world, &task(&format!("self.client.get('/'); raise SystemExit({code})")));

        let (ended, summary) = run(&world, "locust --headless -f FILE", &target.url);

        ended.expect(code);
        assert_eq!(summary["totals"]["requests"], 1, "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_file_runs_although_its_environment_selects_libuv() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("self.client.get('/')"));

    let (ended, _) = run(&world, "run FILE -u 1 -n 1 --env GEVENT_LOOP=libuv", &target.url);

    ended.expect(0);
    assert!(ended.stderr.contains("GEVENT_LOOP is ignored"), "{ended}");
}
