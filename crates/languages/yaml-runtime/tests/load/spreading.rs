//! The number of connections that carry a load, and the requests on each of them.

use std::sync::Mutex;

use super::http1::OK;
use super::*;

/// A server that notes the paths that each connection has asked for.
struct Server {
    server: MockServer,
    paths: Arc<Mutex<BTreeMap<u16, Vec<String>>>>,
}

impl Server {
    fn new() -> Self {
        let paths = Arc::<Mutex<BTreeMap<u16, Vec<String>>>>::default();
        let noted = Arc::clone(&paths);
        let server = MockServer::raw(move |mut stream| {
            let port = stream.peer_addr()?.port();
            while let Some(mut request) = Request::read_head(&mut stream)? {
                request.read_body(&mut stream)?;
                noted.lock().unwrap().entry(port).or_default().push(request.target);
                stream.write_all(OK)?;
            }
            Ok(())
        });
        Self { server, paths }
    }

    /// Runs a workflow on two cores. In its keys, `URL` is this server.
    fn run(&self, settings: &str, workflow: &str) -> Observed {
        run(&self.server.url(), settings, workflow)
    }

    fn connections(&self) -> Vec<Vec<String>> {
        self.paths.lock().unwrap().values().cloned().collect()
    }
}

fn run(url: &str, settings: &str, workflow: &str) -> Observed {
    let world = World::new();
    let text = format!(
        "target: URL\ndefaults: {{ http: {{ {settings} }} }}\nworkflows: {{ main: {{ {workflow} }} }}"
    );
    world.run_with(compile_work(&world, &text.replace("URL", url)), |_| {})
}

const RATE: &str = "load: { rate: 54/s, duration: 2s }";

#[test]
fn an_arrival_rate_uses_three_dozen_connections_in_turn() {
    let server = Server::new();

    let observed = server.run("", &format!("{RATE}, steps: [ get: / ]"));

    let requests: Vec<usize> = server.connections().iter().map(Vec::len).collect();
    assert_eq!(requests.len(), 36, "{requests:?}");
    // A slow iteration misses a turn of its connection.
    assert!(requests.iter().all(|&count| count <= 5), "{requests:?}");
    assert_eq!(requests.iter().sum::<usize>() as u64, observed.figures.requests());
}

#[test]
fn the_test_can_set_the_number_of_connections_and_max_vus_limits_the_default() {
    let load = "load: { rate: 54/s, duration: 2s, max_vus: 4 }";
    for (settings, connections) in [("", 4), ("min_connections: 50", 50)] {
        let server = Server::new();

        server.run(settings, &format!("{load}, steps: [ get: / ]"));

        assert_eq!(server.connections().len(), connections, "{settings}");
    }
}

#[test]
fn an_iteration_keeps_its_connection_and_the_turns_need_no_further_logins() {
    let server = Server::new();
    let steps = "each_vu: { setup: [ get: /login ] }, steps: [ get: /cart, get: /pay ]";

    server.run("", &format!("{RATE}, {steps}"));

    let connections = server.connections();
    let logins = connections.iter().flatten().filter(|path| *path == "/login").count();
    assert_eq!(connections.len(), 36);
    assert!(logins < 18, "{logins} logins");
    for paths in connections {
        let journeys: Vec<_> = paths.iter().filter(|path| *path != "/login").collect();
        assert!(journeys.chunks(2).all(|pair| pair == ["/cart", "/pay"]), "{paths:?}");
    }
}

#[test]
fn parallel_steps_and_language_models_take_part_in_the_turns() {
    for step in ["parallel: [ get: / ]", "llm: { url: 'URL/v1', model: m, prompt: p }"] {
        let server = Server::new();

        server.run("", &format!("{RATE}, steps: [ {step} ]"));

        assert_eq!(server.connections().len(), 36, "{step}");
    }
}

#[test]
fn http2_and_grpc_get_as_many_connections_as_http1() {
    let looping = "load: { vus: 5, iterations: 4 }";
    let grpc = "grpc: { url: 'URL', call: grpc.health.v1.Health/Check }";

    for step in ["get: /", grpc] {
        for (settings, load, connections) in
            [("", RATE, 36), ("", looping, 5), ("connections: pool", looping, 2)]
        {
            let world = World::new();

            let settings = format!("version: '2', {settings}");
            run(&world.url, &settings, &format!("{load}, steps: [ {step} ]"));

            assert_eq!(world.target.stats().connections, connections, "{step} {settings} {load}");
        }
    }
}
