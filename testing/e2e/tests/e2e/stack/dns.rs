//! DNS against dnsmasq.

use std::net::UdpSocket;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};

use super::{
    example_works, fails_at_bad_servers, metric, on_one_and_three_workers, port, requests,
    run_once, run_once_with, until_listening,
};
use crate::others::certify;

/// It knows the domain `test`, and asks no other server.
pub(super) fn start(world: &World) -> (Process, String) {
    let address = free_addresses(1).remove(0);
    let options = "--keep-in-foreground --log-facility=- --pid-file \
                   --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces \
                   --listen-address=127.0.0.1 --log-queries --local=/test/ \
                   --host-record=shop.test,127.0.0.7 --mx-host=shop.test,mail.test,5";
    let mut command = world.of("dnsmasq");
    command.args(options.split_whitespace()).args(["--port", port(&address)]);
    command
        .args((0..8).map(|at| format!("--txt-record=large.test,{}", at.to_string().repeat(250))));
    let server = Process::start(&mut command);
    until_listening(&address);
    (server, address)
}

#[needs("dnsmasq")]
#[test]
fn the_server_has_each_query_once() {
    let world = World::new();
    let (server, address) = start(&world);
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 6, iterations: 20 }}, steps: [ \
         {{ name: udp, dns: {{ url: 'dns://{address}', name: shop.test }} }}, \
         {{ name: tcp, dns: {{ url: 'dns+tcp://{address}', name: shop.test }} }}, \
         {{ name: both, dns: {{ url: 'dns://{address}', name: large.test, type: TXT }} }} ] }} }}"
    );
    let mut sent = 0;

    on_one_and_three_workers(&world, &test, |summary| {
        assert_eq!(
            (requests(summary), metric(summary, "dns_truncated", "count")),
            (360, Some(120.0))
        );
        sent += 360 + 120;
        let logged = || server.stderr.text().matches("query[").count();
        until("the log has all questions", WITHIN, || (logged() >= sent).then_some(()));
        assert_eq!(logged(), sent);
    });

    example_works(
        &world,
        include_str!("../../../../../examples/dns.yaml"),
        "127.0.0.1:53",
        &address,
    );
    let ping = world.run(["ping", &format!("dns://{address}/shop.test?type=MX")]);
    ping.expect(0);
    assert!(ping.stdout.contains("5 mail.test."), "{ping}");
}

/// A proxy that terminates TLS, one connection at a time.
const TLS: &str = r#"
import socket, ssl, sys
tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
tls.load_cert_chain("cert.pem", "key.pem")
listener = socket.create_server(("127.0.0.1", 0))
print("port", listener.getsockname()[1], flush=True)
while True:
    with tls.wrap_socket(listener.accept()[0], server_side=True) as client, socket.create_connection(("127.0.0.1", sys.argv[1])) as server:
        server.sendall(client.recv(4096))
        client.sendall(server.recv(4096))
"#;

#[needs("dnsmasq", "openssl", "python3")]
#[test]
fn answers_can_be_read_and_errors_fail() {
    let world = World::new();
    let (_server, address) = start(&world);
    certify(&world);
    let front = Process::start(world.of("python3").args(["-c", TLS, port(&address)]));
    let ask = |more: &str, check: &str| {
        format!("dns: {{ url: 'dns://{address}', {more} }}, check: [ '{check}' ]")
    };
    let known = ask("name: SHOP.test.", r#"json("$.answers[0].data") == "127.0.0.7""#);
    let secured = known.replace(
        &format!("dns://{address}"),
        &format!("dns+tls://127.0.0.1:{}", front.announced("port")),
    );
    let steps = [
        &known,
        &ask("name: 127.0.0.7, type: ptr", r#"json("$.answers[0].data") == "shop.test.""#),
        &ask("name: large.test, type: TXT", r#"json("$.answers").size() == 8"#),
        &ask("name: _sip._udp.other.test, type: SRV", "latency > 0s"),
        &ask("name: shop.invalid", "status == 5"),
        &secured,
        // The server has closed its connection.
        &secured,
    ];

    let (outcomes, shown) =
        run_once_with(&world, "defaults: { tls: { ca: cert.pem } }", &steps.map(String::as_str));

    assert_eq!(outcomes.join(" "), "ok ok ok rejected ok ok ok", "{shown}");
    assert!(shown.contains("response code 3"), "{shown}");
}

#[test]
fn bad_servers_fail_a_query() {
    let world = World::new();
    fails_at_bad_servers(&world, "dns: { url: 'dns+tcp://ADDRESS', name: shop.test }");
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let step = format!("dns: {{ url: 'dns://{}', name: shop.test }}", socket.local_addr().unwrap());
    // An echo, and responses with another name, with another ID, and as they should be.
    let changes: [&[(usize, u8)]; 4] =
        [&[], &[(2, 0x80), (13, 1)], &[(2, 0x80), (0, 1)], &[(2, 0x80)]];
    std::thread::spawn(move || {
        for change in changes {
            let mut bytes = [0; 512];
            let (length, client) = socket.recv_from(&mut bytes).unwrap();
            change.iter().for_each(|(at, bits)| bytes[*at] ^= bits);
            socket.send_to(&bytes[..length], client).unwrap();
        }
    });

    let (outcomes, shown) =
        run_once(&world, &[&step, &step, &format!("{step}, timeout: 300ms"), &step]);

    assert_eq!(outcomes.join(" "), "protocol protocol timeout ok", "{shown}");
    let closed = format!("dns: {{ url: 'dns://{}', name: shop.test }}", free_addresses(1)[0]);
    assert_eq!(run_once(&world, &[&closed]).0, ["connect"]);
}

#[needs("dnsmasq")]
#[test]
fn truncated_responses_do_not_use_up_the_connections_of_the_server() {
    let world = World::new();
    let (_server, address) = start(&world);
    // dnsmasq accepts 20 connections.
    let test = format!(
        "workflows: {{ main: {{ load: {{ rate: 15/s, duration: 2s, max_vus: 30 }}, steps: [ \
         {{ dns: {{ url: 'dns://{address}', name: large.test, type: TXT }}, timeout: 5s }}, pause: 8s ] }} }}"
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    assert_eq!(
        hyperscale_testkit::outcomes(&summary).into_keys().collect::<Vec<_>>(),
        ["ok"],
        "{ended}"
    );
}
