//! A target that hangs or fails must show in the report, even where Locust fires no event.

use hyperscale_testkit::missing;

use super::*;

#[needs("locust")]
#[test]
fn requests_that_hang_keep_a_threshold_from_passing_whoever_sends_them() {
    let world = World::new();
    let target = world.target();
    let code = task("self.client.get('/'); self.client.get('/stall')");
    for kind in ["HttpUser", "FastHttpUser"] {
        write(&world, &code.replace("HttpUser", kind));

        let line = "run FILE -u 2 -d 4s --cores 1 --threshold latency.p90<1s";
        let (ended, summary) = run(&world, line, &target.url(""));

        // The interrupted requests have already taken longer than the threshold allows.
        ended.expect(99);
        assert_eq!(summary["totals"]["outcomes"]["cancelled"], 2, "{ended}");
        assert!(missing(&summary["account"][0], "stalled") > 0.0, "{ended}");
    }
}

#[needs("locust")]
#[test]
fn a_request_that_the_file_stops_waiting_for_still_counts() {
    let world = World::new();
    let target = world.target();
    let spawned = "request = gevent.spawn(self.client.get, '/stall'); request.join(0.3)";
    let cases = [
        ("with gevent.Timeout(0.3, False): self.client.get('/stall')", "timeout"),
        ("with gevent.Timeout(0.3, False): self.client.get('/stall', stream=True)", "timeout"),
        (&format!("{spawned}; request.kill()"), "timeout"),
        (spawned, "cancelled"),
    ];
    for kind in ["HttpUser", "FastHttpUser"] {
        for (statement, outcome) in cases {
            write(&world, &task(statement).replace("HttpUser", kind));

            let (ended, summary) = run(&world, "run FILE -u 1 -n 2", &target.url(""));

            let totals = &summary["totals"];
            assert_eq!(totals["requests"], 2, "{kind}, {statement}: {ended}");
            assert_eq!(totals["outcomes"][outcome], 2, "{kind}, {statement}: {ended}");
        }
    }
}

#[needs("locust")]
#[test]
fn a_measured_call_that_hangs_counts_as_interrupted() {
    let world = World::new();
    let target = Recorder::start();
    write(&world, &task("with events.request.measure('rpc', 'hangs'): gevent.sleep(99)"));

    let (ended, summary) = run(&world, "run FILE -u 1 -d 2s", &target.url);

    // A test in which no request has finished fails.
    ended.expect(99);
    assert_eq!(summary["totals"]["outcomes"]["cancelled"], 1, "{ended}");
}

#[needs("locust")]
#[test]
fn a_failure_counts_although_an_exception_ends_its_block() {
    let world = World::new();
    let target = world.target();
    let block =
        "with suppress(KeyError), self.client.get(PATH, stream=True, catch_response=True): {}[0]";
    for kind in ["HttpUser", "FastHttpUser"] {
        let code = task(&format!("for PATH in '/', '/status/500':\n            {block}"));
        write(&world, &(code.replace("HttpUser", kind) + "from contextlib import suppress"));
        let (ended, summary) = run(&world, "run FILE -u 1 -n 2", &target.url(""));
        let totals = &summary["totals"];
        assert_eq!([&totals["requests"], &totals["outcomes"]["http_5xx"]], [4, 2], "{ended}");
    }
}

#[needs("locust")]
#[test]
fn requests_and_retries_add_up_to_what_the_target_got() {
    let adapter = "import requests.adapters as it; retry = it.Retry(2, status_forcelist=[503]); \
                   self.client.mount('http://', it.HTTPAdapter(max_retries=retry)); \
                   self.client.get('/status/503')";
    let fast = task("self.client.get('/stall')").replace("HttpUser", "FastHttpUser");
    let fast = fast + "    max_retries, network_timeout = 2, 0.3";
    for (code, outcome) in [(task(adapter), "http_5xx"), (fast, "timeout")] {
        let world = World::new();
        let target = world.target();
        write(&world, &code);
        let (ended, summary) = run(&world, "run FILE -u 1 -n 2", &target.url(""));
        let totals = &summary["totals"];
        assert_eq!([&totals["requests"], &totals["retries"]], [2, 4], "{ended}");
        assert_eq!(totals["retried_outcomes"][outcome], 4, "{totals}");
        assert_eq!(target.counted().requests, 6);
    }
}

/// A user whose own client gets each of these paths in line 8, over and over.
fn own_client(paths: &str) -> String {
    format!(
        "
import itertools, requests
class Caller(User):
    @task
    def call(self):
        for path in itertools.cycle({paths}):
            start = time.time()
            requests.get(self.host + path)
            took = (time.time() - start) * 1000
            events.request.fire(request_type='rpc', name='call', response_time=took, response_length=0)"
    )
}

#[needs("locust")]
#[test]
fn an_own_client_that_hangs_keeps_a_threshold_from_passing_but_a_slow_one_does_not() {
    let world = World::new();
    let target = world.target();
    let line =
        "run FILE -u 1 -d 7s --set run.max_missing=99% --threshold latency.p90{name=call}<9s";

    write(&world, &own_client("['/delay/500', '/stall']"));
    let (ended, _) = run(&world, line, &target.url(""));
    ended.expect(115);
    for words in ["stuck at locustfile.py:8", "1 unanswered request could make it fail"] {
        assert!(ended.stdout.contains(words), "{ended}");
    }

    write(&world, &own_client("['/delay/4000']"));
    run(&world, line, &target.url("")).0.expect(0);
}

#[needs("locust")]
#[test]
fn a_stop_leaves_time_for_on_stop_while_tasks_hang() {
    let world = World::new();
    let (hanging, target) = (world.target(), Recorder::start());
    let hang = format!("self.client.get('/in'); self.client.get('{}')", hanging.url("/stall"));
    write(&world, &(task(&hang) + "    def on_stop(self): self.client.get('/out')"));
    let client = start(&world, "run FILE -u 1 -n 1 --out json=out.json", &target.url);
    target.until_count("/in", 1);

    client.signal(rustix::process::Signal::INT);

    let (ended, summary) = finish(&world, client);
    assert_eq!(step(&summary, "Shopper/GET /out")["totals"]["outcomes"]["ok"], 1, "{ended}");
}

#[needs("locust")]
#[test]
fn a_failure_that_bypasses_the_events_gets_a_warning() {
    let (world, target) = (World::new(), Recorder::start());
    write(
        &world,
        &task("self.client.get('/'); self.environment.stats.log_error('GET', '/', 'bad')"),
    );
    let (ended, summary) = run(&world, "run FILE -u 1 -n 2", &target.url);
    assert_eq!(summary["script_warnings"].as_array().map(Vec::len), Some(1), "{ended}");
    assert!(ended.stdout.contains("`stats.log_error` at locustfile.py:5"), "{ended}");
}

#[needs("locust")]
#[test]
fn a_stream_that_breaks_within_its_block_has_failed() {
    let world = World::new();
    let server = "
import gevent.server
def answer(client, _):
    client.recv(9999)
    client.sendall(b'HTTP/1.1 200 OK\\r\\nContent-Length: 9\\r\\n\\r\\nhalf')
server = gevent.server.StreamServer(('127.0.0.1', 0), answer)
server.start()
URL = f'http://127.0.0.1:{server.server_port}'";
    let code =
        task("with self.client.get(URL, stream=True, catch_response=True) as it: it.content");
    write(&world, &(code + server));
    let (ended, summary) = run(&world, "run FILE -u 1 -n 2", "http://127.0.0.1:1");
    assert_eq!(summary["totals"]["outcomes"]["reset"], 2, "{ended}");
}
