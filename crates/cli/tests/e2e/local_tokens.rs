//! A gate without configured tokens creates one, which only this user's commands have.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_system::files::is_private;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, http, local_token};

fn start_gate(world: &World, address: &str) -> (Process, String) {
    let gate = world.start(["serve", "--cores=1", "--api", address]);
    let token_file = gate.announced("its token is in ");
    (gate, token_file)
}

fn status(address: &str, path: &str, token: &str) -> u16 {
    let authorization = if token.is_empty() { String::new() } else { format!("Bearer {token}") };
    http(address, "GET", path, &[("authorization", &authorization)], "").0
}

#[test]
fn each_gate_has_a_private_token_that_commands_find() {
    let world = World::new();
    let [first, second]: [String; 2] = free_addresses(2).try_into().unwrap();
    let (gate, token_file) = start_gate(&world, &first);
    let _other_gate = start_gate(&world, &second);
    let token = local_token(&first).unwrap();

    for address in [&first, &second, &first.replace("127.0.0.1", "localhost")] {
        world.run(["jobs", "--gate", address]).expect(0);
    }
    for path in ["/api/v1/jobs", "/api/v1/cluster/tokens", "/api/v1/openapi.json", "/metrics"] {
        assert_eq!(status(&first, path, ""), 401, "{path}");
    }
    for path in ["/", "/livez", "/api/v1/health"] {
        assert_eq!(status(&first, path, ""), 200, "{path}");
    }
    assert_eq!(status(&second, "/api/v1/jobs", &token), 401);
    assert!(is_private(token_file.as_ref()).unwrap());
    assert!(!(gate.stdout.text() + &gate.stderr.text()).contains(&token), "a log has the token");

    let mut other_user = world.command();
    other_user.env("XDG_STATE_HOME", world.path("other")).args(["jobs", "--gate", &first]);
    Process::start(&mut other_user).end(WITHIN).refuses(112, &["needs a token"]);
}

#[test]
fn a_restart_replaces_the_token_and_an_exit_removes_it() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let (mut gate, _) = start_gate(&world, &address);
    let old_token = local_token(&address).unwrap();
    gate.kill();

    let (gate, token_file) = start_gate(&world, &address);

    world.run(["jobs", "--gate", &address]).expect(0);
    assert_eq!(status(&address, "/api/v1/jobs", &old_token), 401);
    world.of("sh").args(["-c", &format!("kill {}", gate.id())]).status().unwrap();
    gate.end(WITHIN).expect(0);
    assert!(!std::path::Path::new(&token_file).exists());
}

#[test]
fn no_other_address_gets_the_token() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let _gate = start_gate(&world, &address);
    let stranger = MockServer::http(|_| Response::status("503 Service Unavailable"));

    world.run(["jobs", "--gate", &stranger.address().to_string(), "--gate", &address]).expect(0);

    let requests = stranger.requests();
    assert!(!requests.is_empty());
    assert!(requests.iter().all(|request| request.header("authorization").is_none()));
}

#[test]
fn the_rest_api_of_k6_refuses_other_websites() {
    use std::io::{Read as _, Write as _};

    let world = World::new();
    let address = free_addresses(1).remove(0);
    world.write("script.js", "export default function () {}");
    let _k6 = world.start(["k6", "run", "--paused", "--address", &address, "script.js"]);
    let status_for = |headers: &str| {
        let connect = || std::net::TcpStream::connect(&address).ok();
        let mut stream = hyperscale_testkit::until("the REST API", WITHIN, connect);
        write!(stream, "GET /v1/setup HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let mut start = [0; 12];
        stream.read_exact(&mut start).unwrap();
        String::from_utf8_lossy(&start[9..]).into_owned()
    };

    assert_eq!(status_for(&format!("host: {address}")), "200");
    assert_eq!(status_for("host: evil.example"), "403");
    assert_eq!(status_for(&format!("host: {address}\r\norigin: http://evil.example")), "403");
}
