//! Requests go where Python would send them. `testing/differential/run locust --connections` has
//! many more ways to customize a connection.

use hyperscale_testkit::{Receiver, http_response};

use super::*;

#[needs("locust")]
#[test]
fn a_resolver_that_is_patched_at_run_time_is_used_and_named_in_the_summary() {
    let world = World::new();
    let production = Recorder::start();
    let staging = Recorder::start();
    let code = "
import socket, gevent.monkey
from unittest import mock
gevent.monkey.patch_all()
STAGING = socket.getaddrinfo('127.0.0.1', PORT, type=socket.SOCK_STREAM)
class Shopper(HttpUser):
    @task
    def buy(self):
        self.client.get('/before')
        self.client.close()
        with mock.patch('socket.getaddrinfo', return_value=STAGING):
            self.client.get('/patched')
        self.client.get('/same-connection')";
    write(&world, &code.replace("PORT", staging.url.rsplit(':').next().unwrap()));

    let (ended, summary) = run(&world, "run FILE -u 1 -n 1", &production.url);

    ended.expect(0);
    assert_eq!(production.paths(), ["/before"]);
    assert_eq!(staging.paths(), ["/patched", "/same-connection"]);
    assert!(ended.to_string().contains("because `socket.getaddrinfo` is patched"), "{ended}");
    assert!(summary.to_string().contains("direct"), "the engine has sent nothing: {ended}");
}

#[needs("locust")]
#[test]
fn supplied_and_cleared_pools_and_empty_headers_work_as_in_requests() {
    let world = World::new();
    let target = Receiver::start();
    let proxy = Receiver::start();
    let code = "
import locust.clients, urllib3
class Shopper(HttpUser):
    @task
    def buy(self):
        self.client.get('/bare', headers='')
        pools = self.client.get_adapter('http://').poolmanager
        pools.clear()
        self.client.get('/pooled')
        self.client.get(f'/pools/{len(pools.pools)}')
        proxy = urllib3.ProxyManager('http://PROXY')
        locust.clients.HttpSession(self.host, events.request, self, pool_manager=proxy).get('/proxied')";
    write(&world, &code.replace("PROXY", &proxy.address));

    let (ended, _) = run(&world, "run FILE -u 1 -n 1", &format!("http://{}", target.address));

    ended.expect(0);
    let has_session_headers = target.received()[0].headers.contains_key("accept");
    assert_eq!(
        (has_session_headers, target.count("GET /pools/1"), proxy.count("GET")),
        (false, 1, 1)
    );
}

#[needs("locust")]
#[test]
fn requests_ntlm_completes_its_handshake() {
    // A CHALLENGE_MESSAGE of MS-NLMP 2.2.1.2, for the domain CORP.
    const CHALLENGE: &str = "TlRMTVNTUAACAAAACAAIADAAAAA1gongMTIzNDU2NzgAAAAAAAAAABAAEAA4AAAAQwBPAFIAUAACAAgAQwBPAFIAUAAAAAAA";
    let world = World::new();
    let target = Receiver::with(|request| match request.headers.get("authorization") {
        Some(message) if message.starts_with("NTLM TlRMTVNTUAAD") => http_response("200 OK", "ok"),
        Some(_) => http_response(&format!("401 No\r\nwww-authenticate: NTLM {CHALLENGE}"), "no"),
        None => http_response("401 No\r\nwww-authenticate: NTLM", "no"),
    });
    let request = task("self.client.get('/', auth=HttpNtlmAuth('ann', 'example'))");
    write(&world, &format!("\nfrom requests_ntlm import HttpNtlmAuth{request}"));

    let (ended, summary) = run(&world, "run FILE -u 1 -n 1", &format!("http://{}", target.address));

    ended.expect(0);
    assert_eq!(target.count("GET"), 3);
    assert_eq!(step(&summary, "Shopper/GET /")["totals"]["failed"], 0);
}

#[needs("locust")]
#[test]
fn every_process_sees_the_command_line() {
    let world = World::new();
    let target = Recorder::start();
    write(
        &world,
        "
import sys
STAGE = sys.argv[sys.argv.index('--stage') + 1] if '--stage' in sys.argv else 'production'
events.init_command_line_parser.add_listener(lambda parser: parser.add_argument('--stage'))

class Shopper(HttpUser):
    wait_time = constant(999)
    tasks = [lambda self: self.client.get('/' + STAGE)]",
    );

    let (ended, _) = run(
        &world,
        "locust --headless -f FILE -u 2 -r 2 -t 2 --processes 2 --stage test",
        &target.url,
    );

    ended.expect(0);
    assert_eq!(target.paths(), ["/test", "/test"]);
}

#[needs("locust")]
#[test]
fn a_rate_spreads_its_tasks_evenly_over_the_connections() {
    let world = World::new();
    let server =
        hyperscale_mock_server::MockServer::http(|_| hyperscale_mock_server::Response::ok());
    write(
        &world,
        "
class Shopper(HttpUser):
    @task
    def browse(self):
        self.client.get('/')",
    );
    let flags = "--rate 10/s -d 3s --cores 1 --set defaults.http.min_connections=7";

    let (ended, summary) = run(&world, &format!("run FILE {flags}"), &server.url());

    ended.expect(0);
    assert_eq!(summary["connections"]["opened"], 7);
}
