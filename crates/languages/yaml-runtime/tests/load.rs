//! Whole loads against a real server on the loopback interface. The engine's counts must match the
//! server's.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]
#![expect(clippy::disallowed_methods, reason = "it measures time")]

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_demo_server::{Handle, Stats as ServerStats, Target};
use hyperscale_engine::{
    AttemptUpdate, Engine, EngineConfig, PluginRule, RunEnd, Runtime, Stop, Work,
};
use hyperscale_metrics::{Histogram, LoadCause, LoadCounts, Stats, WindowStats};
use hyperscale_mock_server::{MockServer, Request, Response, SingleConnection, relay};
use hyperscale_model::{
    AttemptId, AttemptNumber, DatacenterId, JobId, Outcome, PartIndex, ShardId, ShardIndex,
    WorkflowIndex,
};
use hyperscale_plan::expr::{Template, Value};
use hyperscale_plan::{
    Action, Call, Choice, Context, Distribution, Load, LoadSteering, Plan, RequestStep, RowLease,
    ScaleLevel, Secrets, Slice, Stage, Step, StepIndex, StepName, Workflow,
};
use hyperscale_protocol_http::HttpCall;
use hyperscale_yaml::{CompileOptions, compile};
use hyperscale_yaml_runtime::StepRuntime;

#[path = "load/async_servers.rs"]
mod async_servers;
#[path = "load/bad_responses.rs"]
mod bad_responses;
#[path = "load/bandwidth.rs"]
mod bandwidth;
#[path = "load/bodies.rs"]
mod bodies;
#[path = "load/closing.rs"]
mod closing;
#[path = "load/control.rs"]
mod control;
#[path = "load/failure_log.rs"]
mod failure_log;
#[path = "load/flow.rs"]
mod flow;
#[path = "load/grpc.rs"]
mod grpc;
#[path = "load/http1.rs"]
mod http1;
#[path = "load/http2.rs"]
mod http2;
#[path = "load/lifecycle.rs"]
mod lifecycle;
#[path = "load/logs.rs"]
mod logs;
#[path = "load/moves.rs"]
mod moves;
#[path = "load/outcomes.rs"]
mod outcomes;
#[path = "load/pages.rs"]
mod pages;
#[path = "load/protocols.rs"]
mod protocols;
#[path = "load/proxies.rs"]
mod proxies;
#[path = "load/requests.rs"]
mod requests;
#[path = "load/secrets.rs"]
mod secrets;
#[path = "load/sequences.rs"]
mod sequences;
#[path = "load/signatures.rs"]
mod signatures;
#[path = "load/spreading.rs"]
mod spreading;
#[path = "load/streams.rs"]
mod streams;
#[path = "load/values.rs"]
mod values;

const SECOND: Duration = Duration::from_secs(1);

struct World {
    /// Settings of the engines that it starts, except for the number of cores.
    config: EngineConfig,
    /// The first lease of these engines.
    lease: Duration,
    url: String,
    target: Handle,
    runtime: tokio::runtime::Runtime,
}

/// The results of an attempt, merged over all its windows.
struct Observed {
    figures: Stats<Histogram>,
    windows: Vec<(u64, WindowStats)>,
    end: RunEnd,
    draws_made: u64,
    /// Number of requests for more unique rows.
    rows_wanted: u32,
    published: BTreeMap<String, Value>,
}

fn engine_config(cores: u32) -> EngineConfig {
    let (runtimes, protocols): (&[&dyn Runtime], _) =
        (&[&StepRuntime { scripts: None }], hyperscale_protocols::ALL);
    EngineConfig { runtimes, protocols, ..EngineConfig::new(cores) }
}

fn call(method: &str, url: &str) -> Call {
    let (method, url) = (method.to_owned(), Template::literal(url));
    HttpCall { method, url, redirects: 3, ..HttpCall::default() }.to_call()
}

impl World {
    fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let address = "127.0.0.1:0".parse().unwrap();
        let target = runtime.block_on(Target::bind(address, None)).unwrap();
        let url = format!("http://{}", target.address().unwrap());
        let handle = target.handle();
        runtime.spawn(target.serve());
        Self { config: engine_config(1), lease: 3_600 * SECOND, url, target: handle, runtime }
    }

    fn get(&self, step: u16, path: &str) -> Step {
        let request = RequestStep {
            step: StepIndex(step),
            call: call("GET", &format!("{}{path}", self.url)),
            checks: Vec::new(),
            captures: Vec::new(),
            timeout: Duration::from_secs(5),
            retry: None,
        };
        Step { name: None, when: None, action: Action::Request(Box::new(request)) }
    }

    fn run(&self, load: Load, steps: Vec<Step>, cores: u32) -> Observed {
        self.run_with(work(plan(load, steps), cores), |_| {})
    }

    fn run_with(&self, work: Work, then: impl FnOnce(&mut Engine)) -> Observed {
        self.run_watched(work, then, |_, _| {})
    }

    /// Also calls `watch` after each window.
    fn run_watched(
        &self,
        work: Work,
        then: impl FnOnce(&mut Engine),
        mut watch: impl FnMut(&mut Engine, &Observed),
    ) -> Observed {
        let attempt = work.attempt;
        let cores = u32::try_from(work.cores.len()).unwrap();
        let config = EngineConfig { cores, ..self.config.clone() };
        let (mut engine, mut events) = Engine::start(&config).unwrap();
        engine.lease(Instant::now() + self.lease);
        assert!(engine.prepare(work));
        let mut then = Some(then);
        let mut observed = Observed {
            figures: Stats::default(),
            windows: Vec::new(),
            end: RunEnd::Finished,
            draws_made: 0,
            rows_wanted: 0,
            published: BTreeMap::new(),
        };
        self.runtime.block_on(async {
            while let Some(event) = events.recv().await {
                for update in engine.merge_event(event) {
                    match update {
                        AttemptUpdate::Prepared => {
                            let zero = Duration::ZERO;
                            assert!(engine.run(attempt, zero, zero, zero, zero));
                            then.take().unwrap()(&mut engine);
                        }
                        AttemptUpdate::Unprepared(message) => panic!("{message}"),
                        AttemptUpdate::Window(window, figures) => {
                            observed.figures.merge(&figures.stats);
                            observed.windows.push((window, *figures));
                            watch(&mut engine, &observed);
                        }
                        AttemptUpdate::CoordinatorMessage { .. } => panic!("steps send no letters"),
                        AttemptUpdate::IterationsCounted(_) => {}
                        AttemptUpdate::RowsWanted => {
                            observed.rows_wanted += 1;
                            let leased = engine.draws_made(attempt) + 50;
                            assert!(engine.lease_rows(attempt, leased));
                        }
                        AttemptUpdate::Ended { end, published, draws_made } => {
                            (observed.end, observed.draws_made) = (end, draws_made);
                            observed.published = published;
                            return;
                        }
                    }
                }
            }
        });
        assert!(observed.windows.is_sorted_by_key(|(window, _)| *window), "windows come in order");
        observed
    }

    /// Waits until the target has received this number of requests.
    fn wait_for_requests(&self, requests: u64) {
        let begin = Instant::now();
        while self.target.stats().requests < requests {
            assert!(begin.elapsed() < 60 * SECOND, "{:?}", self.target.stats());
            std::thread::yield_now();
        }
    }

    /// Asserts that the engine and the target counted the same, and returns the target's counts.
    fn assert_counts_match(&self, observed: &Observed) -> ServerStats {
        let stats = self.target.stats();
        let sum = |of: fn(&hyperscale_metrics::StepStats<Histogram>) -> u64| {
            observed.figures.steps.iter().map(|(_, step)| of(step)).sum::<u64>()
        };
        assert_eq!(observed.figures.requests(), stats.requests, "requests");
        assert_eq!(sum(|step| step.bytes_out), stats.bytes_in, "bytes sent");
        assert_eq!(sum(|step| step.bytes_in), stats.bytes_out, "bytes received");
        stats
    }
}

fn plan(load: Load, steps: Vec<Step>) -> Plan {
    let workflow =
        Workflow { load, steps, graceful_stop: SECOND, ..hyperscale_testkit::workflow("main") };
    let name = |step| StepName {
        is_preparation: false,
        workflow: WorkflowIndex(0),
        name: format!("main/{step}"),
        tags: Default::default(),
    };
    Plan { steps: (0..4).map(name).collect(), ..hyperscale_testkit::plan(vec![workflow]) }
}

fn work(plan: Plan, cores: u32) -> Work {
    let (job, part) = (JobId::from_u128(1), PartIndex(0));
    let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(0) };
    Work {
        samples: None,
        attempt: AttemptId { shard, number: AttemptNumber(1) },
        plan: Arc::new(plan),
        blobs: BTreeMap::new(),
        slice: Slice::whole(),
        cores: (0..cores).collect(),
        iterations_done: 0,
        load_sent: Duration::ZERO,
        rows: RowLease {
            slice: Slice::whole(),
            from: 0,
            until: u64::MAX,
            batches: None,
            supply: Default::default(),
        },
        steering: LoadSteering::default(),
        context: Context::default(),
        secrets: Secrets::default(),
        window: Duration::from_millis(100),
        datacenter: DatacenterId::from("local"),
        earlier_counts: None,
        ancestor_attempts: 0,
        home: None,
    }
}

#[tokio::test]
async fn the_demo_server_honors_head_and_keep_alive_after_a_delay() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let target = Target::bind("127.0.0.1:0".parse().unwrap(), None).await.unwrap();
    let mut client = tokio::net::TcpStream::connect(target.address().unwrap()).await.unwrap();
    tokio::spawn(target.serve());

    client.write_all(b"HEAD /delay/1 HTTP/1.0\r\nconnection: keep-alive\r\n\r\n").await.unwrap();
    client.shutdown().await.unwrap();
    let mut response = String::new();
    client.read_to_string(&mut response).await.unwrap();

    assert_eq!(response, "HTTP/1.1 200 -\r\nconnection: keep-alive\r\ncontent-length: 2\r\n\r\n");
}

#[test]
fn shared_iterations_are_run_exactly_over_several_cores() {
    let world = World::new();
    let load = Load::SharedIterations { vus: 7, total: 10_003, max_duration: 60 * SECOND };

    let observed = world.run(load, vec![world.get(0, "/")], 2);

    assert_eq!(observed.end, RunEnd::Finished);
    assert_eq!(observed.figures.iterations, 10_003);
    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 10_003);
    let stats = world.assert_counts_match(&observed);
    assert_eq!(stats.connections, 7, "each VU has its own connection");
}

#[test]
fn a_later_attempt_runs_only_the_remaining_iterations() {
    let world = World::new();
    let load = Load::PerVuIterations { vus: 5, iterations: 20, max_duration: 60 * SECOND };
    let mut work = work(plan(load, vec![world.get(0, "/")]), 2);
    work.iterations_done = 37;

    let observed = world.run_with(work, |_| {});

    assert_eq!(observed.figures.iterations, 100 - 37);
    world.assert_counts_match(&observed);
}

#[test]
fn an_arrival_rate_starts_as_often_as_planned_and_drops_iterations_without_a_free_vu() {
    let world = World::new();
    let load = Load::ConstantArrivalRate {
        rate: 500.0,
        duration: SECOND,
        max_vus: 20,
        distribution: Distribution::Even,
    };

    let observed = world.run(load.clone(), vec![world.get(0, "/")], 2);

    assert_eq!(observed.figures.iterations + observed.figures.dropped, 500);
    world.assert_counts_match(&observed);

    // 4 VUs that are busy for 10 s each: 4 iterations start, and the rest count as dropped.
    let slow = Load::ConstantArrivalRate {
        rate: 500.0,
        duration: SECOND,
        max_vus: 4,
        distribution: Distribution::Even,
    };
    let world = World::new();
    let observed = world.run(slow, vec![world.get(0, "/delay/10000")], 2);

    assert_eq!(observed.figures.dropped, 496);
    assert_eq!(observed.figures.iterations_cut, 4, "cut after the graceful stop");
    assert_eq!(observed.figures.outcomes()[Outcome::Cancelled], 4);
}

/// The load counts of an attempt, summed over its windows.
fn counts(observed: &Observed) -> LoadCounts {
    let mut sum = LoadCounts::default();
    observed.windows.iter().for_each(|(_, window)| sum.join(window.load.as_ref().unwrap(), false));
    sum
}

#[test]
fn a_handover_divides_the_starts_exactly() {
    let world = World::new();
    for distribution in [Distribution::Even, Distribution::Poisson] {
        let load =
            Load::ConstantArrivalRate { rate: 30.0, duration: SECOND, max_vus: 30, distribution };
        let (first, at) =
            (work(plan(load, vec![world.get(0, "/")]), 2), Duration::from_millis(700));
        let (attempt, second) =
            (first.attempt, Work { load_sent: at, cores: vec![0], ..first.clone() });

        let first =
            world.run_with(first, |engine| assert!(engine.hand_over(attempt, at, 30 * SECOND)));
        let second = world.run_with(second, |_| {});

        assert_eq!((&first.end, &second.end), (&RunEnd::Stopped, &RunEnd::Finished));
        assert_eq!(
            [counts(&first).due, counts(&second).begins_at, counts(&second).due],
            [21, 21, 9]
        );
        for observed in [first, second] {
            let starts = counts(&observed).due.saturating_add_signed(counts(&observed).surplus);
            assert_eq!(observed.figures.iterations + observed.figures.dropped, starts);
            assert_eq!(observed.windows.iter().filter(|(_, window)| window.is_last).count(), 1);
        }
    }
}

#[test]
fn a_later_attempt_runs_the_remaining_iterations_of_its_own_vus() {
    let world = World::new();
    let load = Load::PerVuIterations { vus: 3, iterations: 10, max_duration: 60 * SECOND };
    let slice = Slice::whole().split_evenly(2).remove(1);
    let work = Work { slice, iterations_done: 4, ..work(plan(load, vec![world.get(0, "/")]), 1) };

    assert_eq!(
        world.run_with(work, |_| {}).figures.iterations,
        6,
        "one of the three VUs is its own"
    );
}

#[test]
fn poisson_arrivals_keep_the_rate() {
    let world = World::new();
    let load = Load::RampingArrivalRate {
        start_rate: 1_000.0,
        stages: vec![Stage { to: 1_000.0, over: SECOND }],
        max_vus: 100,
        distribution: Distribution::Poisson,
    };

    let observed = world.run(load, vec![world.get(0, "/")], 2);

    let starts = observed.figures.iterations + observed.figures.dropped;
    // The standard deviation is √1000; this fails by chance once in 10⁹ seeds, and the seed is set.
    assert!(starts.abs_diff(1_000) < 190, "{starts} starts instead of about 1,000");
    world.assert_counts_match(&observed);
}

#[test]
fn each_way_to_fail_is_an_outcome_of_its_own() {
    let world = World::new();
    let load = Load::PerVuIterations { vus: 2, iterations: 1, max_duration: 60 * SECOND };
    let mut refused = world.get(3, "/");
    if let Action::Request(request) = &mut refused.action {
        // Port 1 is closed.
        request.call = call("GET", "http://127.0.0.1:1/");
    }
    let mut stalled = world.get(2, "/stall");
    if let Action::Request(request) = &mut stalled.action {
        request.timeout = Duration::from_millis(100);
    }
    let steps = vec![world.get(0, "/status/404"), world.get(1, "/reset"), stalled, refused];

    let observed = world.run(load, steps, 1);

    let outcomes = observed.figures.outcomes();
    for outcome in [Outcome::Http4xx, Outcome::Reset, Outcome::Timeout, Outcome::Connect] {
        assert_eq!(outcomes[outcome], 2, "{outcome:?} of {outcomes:?}");
    }
    assert_eq!(outcomes.total(), 8);
    let examples: usize = observed.windows.iter().map(|(_, window)| window.exchanges.len()).sum();
    assert_eq!(examples, 8, "each failure is kept as an example");
}

#[test]
fn redirects_are_followed_within_one_request() {
    let world = World::new();
    let load = Load::PerVuIterations { vus: 1, iterations: 2, max_duration: 60 * SECOND };

    let observed =
        world.run(load, vec![world.get(0, "/redirect/2"), world.get(1, "/redirect/9")], 1);

    assert_eq!(observed.figures.requests(), 4);
    assert_eq!(world.target.stats().requests, 2 * 3 + 2 * 4);
}

#[test]
fn choices_follow_weights() {
    let world = World::new();
    let load = Load::SharedIterations { vus: 4, total: 1_000, max_duration: 60 * SECOND };
    let choices = Action::Choose(vec![
        Choice { weight: 3, steps: vec![world.get(0, "/")] },
        Choice { weight: 1, steps: vec![world.get(1, "/json")] },
    ]);

    let observed = world.run(load, vec![Step { name: None, when: None, action: choices }], 2);

    let requests = |step| observed.figures.step(StepIndex(step)).unwrap().outcomes.total() as f64;
    let share = requests(0) / (requests(0) + requests(1));
    assert!((0.6..0.9).contains(&share), "{share} instead of 0.75");
    world.assert_counts_match(&observed);
}

#[test]
fn a_stop_cuts_what_runs_and_counts_it() {
    let world = World::new();
    let load = Load::ConstantVus { vus: 3, duration: 60 * SECOND };
    let work = work(plan(load, vec![world.get(0, "/delay/30000")]), 1);
    let attempt = work.attempt;

    let observed = world.run_with(work, |engine| {
        assert!(engine.stop(attempt, Stop::Now, 30 * SECOND));
    });

    assert_eq!(observed.end, RunEnd::Stopped);
    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes.total(), outcomes[Outcome::Cancelled]);
    assert_eq!(observed.figures.iterations, 0);
}

#[test]
fn stopped_load_stops_whatever_the_plan_says() {
    // Endless cleanup steps and iterations, with the number of requests before the stop.
    let rows = [
        ("finally", Stop::Now, "{ pause: 20ms }", 10),
        ("finally", Stop::Graceful, "{ pause: 1h }", 2),
        (
            "finally",
            Stop::Graceful,
            "{ parallel: [ { get: TARGET/delay/60000 }, { get: TARGET/stall } ] }",
            6,
        ),
        ("finally", Stop::Now, "{ get: TARGET/status/503, retry: { times: 10, backoff: 1h } }", 4),
        ("each_vu: { teardown", Stop::Now, "{ pause: 20ms }", 10),
    ];
    for (key, stop, step, before) in rows {
        let world = World::new();
        let end = if key.contains('{') { "}" } else { "" };
        let text = format!(
            "workflows:\n  main:\n    load: {{ vus: 2, duration: 10m }}\n    graceful_stop: 1h\n    \
             steps: [ {{ get: TARGET/ }}, {step} ]\n    {key}: [ {{ repeat: {{ times: 1000000, \
             steps: [ {{ get: TARGET/ }}, {{ pause: 20ms }} ] }} }} ]{end}\n"
        );
        let work = compile_work(&world, &text);
        let attempt = work.attempt;

        let observed = world.run_with(work, |engine| {
            world.wait_for_requests(before);
            assert!(engine.stop(attempt, stop, SECOND));
        });

        assert_eq!(observed.end, RunEnd::Stopped);
        let sent = world.target.stats().requests;
        let counted = observed.figures.requests();
        assert!(counted >= sent, "{step}: {counted} of {sent} requests counted, cut ones as well");
    }
}

/// The errors of all examples that were kept.
fn errors(observed: &Observed) -> Vec<&str> {
    let exchanges = observed.windows.iter().flat_map(|(_, window)| &window.exchanges);
    exchanges.map(|exchange| exchange.error.as_str()).collect()
}

/// Responds with a redirect.
fn redirect_to(url: &str) -> MockServer {
    let response = Response::status("302 Found").header("location", format!("{url}/"));
    MockServer::http(move |_| response.clone().then_close())
}

#[test]
fn a_refused_target_gets_no_connection_also_behind_names_redirects_and_proxies() {
    let (mut world, inner) = (World::new(), World::new());
    let port = inner.url.rsplit(':').next().unwrap();
    world.config.targets.deny = vec![format!("127.0.0.0/8:{port}").parse().unwrap()];
    let inner_url = &inner.url;
    let redirecting = redirect_to(inner_url);
    let redirect = format!("{}/", redirecting.url());
    let test = |defaults: &str, steps: &str| {
        let text = format!(
            "{defaults}\nworkflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, steps: [ \
             {steps} ] }} }}\n"
        );
        world.run_with(compile_work(&world, &text), |_| {})
    };

    let direct = test("", &format!("{{ get: TARGET/ }}, {{ get: \"{inner_url}/\" }}"));
    let named = test("", &format!("{{ get: \"http://localhost:{port}/\" }}"));
    let redirected = test("", &format!("{{ get: \"{redirect}\" }}"));
    let proxy = format!("defaults: {{ net: {{ proxy: \"{inner_url}\" }} }}");
    let proxied = test(&proxy, "{ get: \"http://example.org/\" }");

    assert_eq!(inner.target.stats().connections, 0);
    assert_eq!(direct.figures.outcomes()[Outcome::Ok], 1);
    for observed in [&direct, &named, &redirected, &proxied] {
        let unsent: u64 = observed.figures.steps.iter().map(|(_, step)| step.unsent).sum();
        assert_eq!((unsent, observed.figures.outcomes().failed()), (1, 0));
        let errors = errors(observed);
        assert!(errors[0].contains("`--deny-target 127.0.0.0/8:"), "{errors:?}");
    }
}

#[test]
fn a_body_takes_memory_only_if_a_check_or_a_capture_reads_it() {
    let mut world = World::new();
    world.config.body_bytes = 0;
    let text = "workflows:\n  main:\n    load: { vus: 2, iterations: 1 }\n    steps:\n    - { get: \
                TARGET/bytes/3000000, check: [ status == 200, size == 3000000B ] }\n    - { get: \
                TARGET/bytes/3000000, check: [ 'body.contains(\"no\")' ] }\n";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!((outcomes[Outcome::Ok], outcomes[Outcome::CheckFailed]), (2, 2), "{outcomes:?}");
    let errors = errors(&observed);
    assert!(errors.iter().all(|error| error.contains("no memory left")), "{errors:?}");
}

#[test]
fn captured_bodies_count_against_the_memory_for_bodies() {
    let mut world = World::new();
    world.config.body_bytes = 1_000_000;
    let successes = |names: &[&str]| {
        let step = |name| {
            format!("{{ get: TARGET/bytes/200000, capture: {{ {name}: {{ body: true }} }} }},")
        };
        let steps: String = names.iter().map(step).collect();
        let text = format!(
            "workflows: {{ main: {{ load: {{ vus: 1, iterations: 3 }}, steps: [ {steps} ] }} }}"
        );
        let outcomes = world.run_with(compile_work(&world, &text), |_| {}).figures.outcomes();
        (outcomes[Outcome::Ok], outcomes.failed())
    };

    assert_eq!(successes(&["a", "b"]), (6, 0), "each iteration returns its memory");
    assert_eq!(successes(&["a", "b", "c", "d", "e", "f"]).1, 3);
}

#[test]
fn captured_lists_count_against_the_memory_for_bodies() {
    let mut world = World::new();
    world.config.body_bytes = 1_000_000;
    let failures = |items: usize| {
        let list = vec![r#"{"a":1}"#; items].join(",");
        let text = format!(
            "workflows: {{ main: {{ load: {{ vus: 1, iterations: 3 }}, steps: [ \
             {{ post: TARGET/echo, text: '[{list}]', capture: {{ all: {{ json: $ }} }} }} ] }} }}"
        );
        world.run_with(compile_work(&world, &text), |_| {}).figures.outcomes().failed()
    };

    assert_eq!(failures(1_000), 0, "each iteration returns its memory");
    assert_eq!(failures(4_000), 3);
}

#[test]
fn a_check_of_a_body_that_is_too_large_fails_instead_of_reading_its_beginning() {
    let world = World::new();
    let text = "workflows:\n  main:\n    load: { vus: 1, iterations: 1 }\n    steps:\n    - { get: \
                TARGET/bytes/17000000, check: [ '!body.contains(\"error\")' ] }\n    - { get: \
                TARGET/bytes/17000000, capture: { all: { regex: \".\" } } }\n";

    let observed = world.run_with(compile_work(&world, text), |_| {});

    let errors = errors(&observed);
    assert_eq!(errors.len(), 2);
    assert!(errors.iter().all(|error| error.contains("the body is too large")), "{errors:?}");
}

/// Compiles a test file that runs against the world's target.
fn compile_work(world: &World, text: &str) -> Work {
    let text = text.replace("TARGET", &world.url);
    let read_file = |path: &str, _: usize| match path {
        "users.csv" => Ok(b"name\nann\nbob\ncid\n".to_vec()),
        "many.csv" => Ok((0..500).fold("n\n".to_owned(), |rows, n| format!("{rows}{n}\n")).into()),
        "plugins/echo.py" => Ok(include_bytes!("../../../../examples/plugins/echo.py").to_vec()),
        "order.xml" => Ok(bodies::SOAP_TEMPLATE.into()),
        "echo.proto" => Ok(include_bytes!("../../../../examples/echo.proto").to_vec()),
        _ => Err("there is no such file".into()),
    };
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &read_file,
        read_script: &hyperscale_yaml::no_scripts,
    };
    let compiled = compile(text.as_bytes(), &options).unwrap_or_else(|errors| panic!("{errors}"));
    let blobs = compiled.blobs.into_iter().map(|(hash, bytes)| (hash, bytes.into())).collect();
    Work { blobs, secrets: compiled.secrets, ..work(compiled.plan, 2) }
}

#[test]
fn values_are_captured_checked_and_sent_again() {
    let world = World::new();
    let work = compile_work(
        &world,
        r#"
target: TARGET
workflows:
  main:
    load: { vus: 2, iterations: 3 }
    steps:
      - name: list
        get: /json
        check: [ status == 200, 'json("$.ok") == true', size > 10B ]
        capture: { id: { json: "$.id" }, price: { json: "$.items[1].price" } }
      - name: echo
        post: /echo
        json: { id: "${id}", user: "${vu.id}" }
        check: [ 'json("$.id") == 7', 'json("$.user") in 1..2' ]
      - set: { twice: "id * 2" }
      - if: { condition: twice == 14, then: [ { name: seen, get: "/bytes/${twice}", check: [ size == 14B ] } ] }
      - { name: wrong, get: /json, check: [ { name: is false, expect: 'json("$.ok") == false' } ] }
      - { name: warned, get: /json, check: [ { name: soft, expect: status == 201, warn: true } ] }
"#,
    );

    let plan = Arc::clone(&work.plan);
    let observed = world.run_with(work, |_| {});

    let outcome = |name: &str, outcome| {
        let step = plan.steps.iter().position(|step| step.name == format!("main/{name}")).unwrap();
        let step = StepIndex(u16::try_from(step).unwrap());
        observed.figures.step(step).unwrap().outcomes[outcome]
    };
    for name in ["list", "echo", "seen", "warned"] {
        assert_eq!(outcome(name, Outcome::Ok), 6, "{name}");
    }
    assert_eq!(outcome("wrong", Outcome::CheckFailed), 6);
    assert_eq!(observed.figures.iterations, 6);
    world.assert_counts_match(&observed);
}

#[test]
fn a_missing_value_ends_the_iteration_and_is_counted() {
    let world = World::new();
    let work = compile_work(
        &world,
        r#"
target: TARGET
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps:
      - { name: list, get: /json, capture: { none: { json: "$.nothing" } } }
      - { name: never, get: "/bytes/${none}" }
"#,
    );

    let observed = world.run_with(work, |_| {});

    assert_eq!(observed.figures.outcomes()[Outcome::CheckFailed], 2);
    assert_eq!(observed.figures.requests(), 2, "the second step was never sent");
}

#[test]
fn cookies_come_back_and_rows_are_unique_over_cores() {
    let world = World::new();
    let work = compile_work(
        &world,
        r#"
target: TARGET
data: { users: { csv: users.csv, pick: unique } }
workflows:
  main:
    load: { vus: 2, iterations: 5 }
    steps:
      - { name: login, get: "/cookie/${users.name}" }
      - { name: shown, get: /headers, check: [ 'body.contains("cookie: target=" + users.name)' ] }
      - { name: each, get: "/status/404", when: 'users.name == "bob"' }
"#,
    );

    let observed = world.run_with(work, |_| {});

    let outcomes = observed.figures.outcomes();
    assert_eq!(outcomes[Outcome::Ok], 6, "three rows, two requests each: {outcomes:?}");
    assert_eq!(outcomes[Outcome::Http4xx], 1, "one of the rows is bob's");
    world.assert_counts_match(&observed);
}

#[test]
fn data_that_a_workflow_does_not_read_does_not_end_its_vus() {
    let world = World::new();
    let work = compile_work(
        &world,
        r#"
target: TARGET
data: { users: { csv: users.csv, pick: unique } }
workflows:
  main: { load: { vus: 1, iterations: 10 }, steps: [ { get: / } ] }
  other: { load: once, steps: [ { get: "/cookie/${users.name}" } ] }
"#,
    );

    let observed = world.run_with(work, |_| {});

    assert_eq!(observed.figures.iterations, 10, "three rows of data that it never reads");
}

#[test]
fn a_pool_shares_few_connections_and_retries_are_counted_apart() {
    let world = World::new();
    let work = compile_work(
        &world,
        r#"
target: TARGET
defaults: { http: { connections: pool, pool_size: 2 } }
workflows:
  main:
    load: { vus: 10, iterations: 5 }
    steps:
      - { name: fine, get: / }
      - parallel:
          - { name: one, get: /bytes/1 }
          - { name: two, get: /bytes/2 }
      - { name: broken, get: /status/503, retry: { times: 2, on: [ 503 ], backoff: 1ms } }
"#,
    );

    let observed = world.run_with(work, |_| {});

    assert_eq!(observed.figures.requests(), 200);
    assert_eq!(observed.figures.outcomes()[Outcome::Http5xx], 50);
    let retries: u64 = observed.figures.steps.iter().map(|(_, step)| step.retries).sum();
    assert_eq!(retries, 100);
    let stats = world.target.stats();
    assert_eq!(stats.requests, 300);
    assert!(stats.connections <= 4, "two for each core, not {}", stats.connections);
}

/// A proxy that relays one connection, and returns the head of its first request.
fn proxy(target: String) -> SingleConnection<String> {
    SingleConnection::start(|mut client| {
        let request = Request::read_head(&mut client)?.unwrap();
        let mut server = std::net::TcpStream::connect(target)?;
        if request.method == "CONNECT" {
            client.write_all(b"HTTP/1.1 200 Connected\r\n\r\n")?;
        } else {
            // Servers accept an absolute URL as well (RFC 9112, section 3.2.2).
            server.write_all(&request.head)?;
        }

        // Either side may close first, which is not a failure here.
        drop(relay(&client, &server));
        Ok(request.head_text().to_owned())
    })
}

fn through_a_proxy(target: &str, insecure: bool) -> (Observed, String) {
    let world = World::new();
    let authority = target.split("://").nth(1).unwrap().to_owned();
    let proxy = proxy(authority);
    let at = proxy.address();
    let text = format!(
        "target: {target}\ndefaults: {{ net: {{ proxy: \"http://{at}\" }}, tls: {{ insecure: {insecure} }} }}\n\
         workflows: {{ main: {{ load: {{ vus: 1, iterations: 3 }}, steps: [ {{ get: /json }} ] }} }}\n"
    );
    let observed = world.run_with(compile_work(&world, &text), |_| {});
    (observed, proxy.finish())
}

#[test]
fn requests_go_through_a_proxy_by_their_whole_url() {
    let world = World::new();

    let (observed, head) = through_a_proxy(&world.url, false);

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 3);
    assert!(head.starts_with(&format!("GET {}/json HTTP/1.1\r\n", world.url)), "{head}");
}

#[test]
fn https_goes_through_a_tunnel_of_a_proxy() {
    let world = World::new();
    let (acceptor, _) = hyperscale_demo_server::acceptor(vec!["127.0.0.1".to_owned()]).unwrap();
    let address = "127.0.0.1:0".parse().unwrap();
    let target = world.runtime.block_on(Target::bind(address, Some(acceptor))).unwrap();
    let address = target.address().unwrap();
    world.runtime.spawn(target.serve());

    let (observed, head) = through_a_proxy(&format!("https://{address}"), true);

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 3);
    assert!(head.starts_with(&format!("CONNECT {address} HTTP/1.1\r\n")), "{head}");
}

#[test]
fn dat_02_a_scaled_rate_makes_its_share_of_the_starts() {
    let world = World::new();
    let load = Load::ConstantArrivalRate {
        rate: 500.0,
        duration: SECOND,
        max_vus: 20,
        distribution: Distribution::Even,
    };
    let mut work = work(plan(load, vec![world.get(0, "/")]), 2);
    work.steering = LoadSteering {
        version: 1,
        amount: Some(ScaleLevel::Share(400_000)),
        ..LoadSteering::default()
    };

    let observed = world.run_with(work, |_| {});

    let starts = observed.figures.iterations + observed.figures.dropped;
    assert!(starts.abs_diff(200) <= 2, "{starts} starts instead of 200");
    world.assert_counts_match(&observed);
}

#[test]
fn dat_02_vus_follow_the_newest_steering_version_and_ignore_older_ones() {
    let world = World::new();
    let load = Load::ExternallyControlled { vus: 2, max_vus: 6, duration: SECOND };
    let work = work(plan(load, vec![world.get(0, "/delay/10")]), 2);
    let attempt = work.attempt;
    let vus = |version, vus| {
        let amount = Some(ScaleLevel::Users(vus));
        LoadSteering { version, amount, ..LoadSteering::default() }
    };

    let observed = world.run_with(work, |engine| {
        assert!(engine.steer(attempt, vus(2, 6)));
        assert!(engine.steer(attempt, vus(1, 0)));
    });

    let most = observed.windows.iter().map(|(_, figures)| figures.vus).max();
    assert_eq!(most, Some(6));
    assert_eq!(world.assert_counts_match(&observed).connections, 6);
}

#[test]
fn a_director_raises_a_load_from_no_vus_to_more_than_planned() {
    let world = World::new();
    let load = Load::ExternallyControlled { vus: 0, max_vus: 1, duration: SECOND };
    let mut directed = plan(load, vec![world.get(0, "/delay/10")]);
    directed.set_director(hyperscale_plan::Director::Required).unwrap();
    let work = work(directed, 2);
    let attempt = work.attempt;

    let observed = world.run_with(work, |engine| {
        let amount = Some(ScaleLevel::Directed(5));
        assert!(engine.steer(attempt, LoadSteering { version: 1, amount, ..Default::default() }));
    });

    assert_eq!(world.assert_counts_match(&observed).connections, 5);
}

#[test]
fn dat_02_a_takeover_leaves_out_what_may_have_been_sent() {
    let world = World::new();
    let load = Load::ConstantArrivalRate {
        rate: 200.0,
        duration: SECOND,
        max_vus: 20,
        distribution: Distribution::Even,
    };
    let mut work = work(plan(load, vec![world.get(0, "/")]), 1);
    work.load_sent = Duration::from_millis(750);

    let observed = world.run_with(work, |_| {});

    assert_eq!(observed.figures.iterations + observed.figures.dropped, 50);
}

/// VUs that read unique rows, and publish each row that they drew.
fn drawing(world: &World, load: &str, rows: RowLease) -> Work {
    let text = r#"
target: TARGET
data: { many: { csv: many.csv, pick: unique } }
workflows:
  main:
    load: LOAD
    steps: [ { get: / }, { set: { row: "many.n" } } ]
    publish: { rows: { collect: row, limit: 10000 } }
"#;
    Work { rows, ..compile_work(world, &text.replace("LOAD", load)) }
}

/// The number of times that each row was drawn.
fn drawn(observed: &[&Observed]) -> BTreeMap<String, u32> {
    let mut drawn = BTreeMap::new();
    for published in observed.iter().filter_map(|observed| observed.published.get("rows")) {
        let Value::List(rows) = published else { panic!("{published} is not a list") };
        for row in rows.iter() {
            *drawn.entry(row.to_string()).or_default() += 1;
        }
    }
    drawn
}

#[test]
fn dat_01_vus_draw_each_row_once_and_wait_for_rows_that_are_not_leased() {
    let world = World::new();
    let rows = RowLease {
        slice: Slice::whole(),
        from: 0,
        until: 20,
        batches: None,
        supply: Default::default(),
    };
    for load in ["{ vus: 5, duration: 30s }", "{ vus: 5, iterations: 1000, max_duration: 30s }"] {
        let observed = world.run_with(drawing(&world, load, rows.clone()), |_| {});

        let drawn = drawn(&[&observed]);
        assert_eq!(drawn.len(), 500, "{load}: the VUs of all cores have used up all rows");
        assert!(drawn.values().all(|&times| times == 1), "{load}: {drawn:?}");
        assert_eq!((observed.draws_made, observed.figures.iterations), (500, 500), "{load}");
        assert!(observed.rows_wanted >= 9, "{load}: 20 rows, then 50 at a time");
    }
}

#[test]
fn dat_01_a_later_attempt_draws_no_row_that_was_leased_before() {
    let world = World::new();
    let slices = Slice::whole().split_evenly(2);
    let mut lease = RowLease {
        slice: slices[1].clone(),
        from: 0,
        until: 0,
        batches: None,
        supply: Default::default(),
    };
    let loads = ["{ vus: 3, duration: 300ms }", "{ rate: 100/s, duration: 300ms, max_vus: 5 }"];
    let mut all = Vec::new();
    for load in loads {
        // Each attempt starts after the previous one with a lease of ten draws, and gets more on
        // request.
        lease = RowLease { from: lease.until, until: lease.until + 10, ..lease };
        let work = drawing(&world, load, lease.clone());
        let observed = world.run_with(work, |_| {});
        lease.until = lease.from + observed.draws_made;
        all.push(observed);
    }

    let drawn = drawn(&all.iter().collect::<Vec<_>>());
    assert!(drawn.values().all(|&times| times == 1), "{drawn:?}");
    let made: u64 = all.iter().map(|observed| observed.draws_made).sum();
    assert_eq!(drawn.len() as u64, made);
    assert!(drawn.keys().all(|row| row.parse::<u64>().unwrap() % 2 == 1), "{drawn:?}");
}

#[test]
fn dat_01_starts_without_a_row_are_dropped_and_counted() {
    let world = World::new();
    let rows = RowLease {
        slice: Slice::whole(),
        from: 490,
        until: 500,
        batches: None,
        supply: Default::default(),
    };
    let load = "{ rate: 100/s, duration: 500ms, max_vus: 50 }";

    let observed = world.run_with(drawing(&world, load, rows), |_| {});

    assert_eq!(observed.draws_made, 10);
    assert_eq!((observed.figures.iterations, observed.figures.dropped), (10, 40));
    assert_eq!(observed.rows_wanted, 0, "no rows are requested once they are used up");
}

#[test]
fn dat_01_a_vu_that_returns_continues_to_draw_rows() {
    let world = World::new();
    let rows = RowLease {
        slice: Slice::whole(),
        from: 0,
        until: 500,
        batches: None,
        supply: Default::default(),
    };
    let load = "{ executor: externally-controlled, vus: 4, max_vus: 4, duration: 30s }";
    let mut work = drawing(&world, load, rows);
    Arc::make_mut(&mut work.plan).workflows[0].graceful_stop = Duration::ZERO;
    let attempt = work.attempt;
    let amount = |version, vus| LoadSteering {
        version,
        amount: Some(ScaleLevel::Users(vus)),
        ..LoadSteering::default()
    };

    let observed = world.run_with(work, |engine| {
        assert!(engine.steer(attempt, amount(1, 1)));
        assert!(engine.steer(attempt, amount(2, 4)));
    });

    let drawn = drawn(&[&observed]);
    // Each of the three removed VUs may be cut after it has drawn a row, before it publishes it.
    let cut = observed.figures.iterations_cut;
    assert_eq!(observed.draws_made, 500);
    assert!(cut <= 3 && drawn.len() as u64 + cut >= 500, "{} rows, {cut} cut", drawn.len());
    assert!(drawn.values().all(|&times| times == 1), "{drawn:?}");
}
