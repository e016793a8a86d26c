//! DTLS against OpenSSL.

use std::net::UdpSocket;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};

use super::{example_works, on_one_and_three_workers, python, requests, run_once, run_once_with};
use crate::others::certify;

fn certify_ec(world: &World) {
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ec.key -out ec.pem \
                   -days 2 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
    Process::start(world.of("openssl").args(request.split_whitespace())).end(WITHIN).expect(0);
}

fn start(world: &World) -> (Process, String) {
    certify_ec(world);
    let server = Process::start(&mut python(world, "dtls_echo.py"));
    let address = format!("127.0.0.1:{}", server.announced("port"));
    (server, address)
}

#[needs("openssl", "python:OpenSSL")]
#[test]
fn the_server_has_each_message_once() {
    let world = World::new();
    let (_server, address) = start(&world);
    let test = format!(
        "defaults: {{ tls: {{ ca: ec.pem }} }}\nworkflows: {{ main: {{ load: {{ vus: 6, iterations: 20 }}, steps: [ \
         {{ udp: {{ to: 'dtls://{address}', send: '${{vu.iteration}}', reply: true }}, \
         check: [ 'body == string(vu.iteration)' ] }} ] }} }}"
    );

    on_one_and_three_workers(&world, &test, |summary| {
        let logged =
            |word| std::fs::read_to_string(world.path("log")).unwrap().matches(word).count() as u64;
        until("all sessions are closed", WITHIN, || (logged("closed") == 6).then_some(()));
        assert_eq!([requests(summary), logged("message")], [120; 2]);
        world.write("log", "");
    });

    example_works(
        &world,
        include_str!("../../../../../examples/dtls.yaml"),
        "127.0.0.1:5684",
        &address,
    );
    world.run(["ping", "--insecure", &format!("dtls://{address}")]).expect(0);
}

#[needs("openssl", "python:OpenSSL")]
#[test]
fn sessions_are_verified_and_renewed() {
    let world = World::new();
    let (_server, address) = start(&world);
    certify(&world);
    let send = |text: &str| format!("udp: {{ to: 'dtls://{address}', send: {text}, reply: true }}");
    let large = format!("{}, check: [ body.size() == 16000 ]", send(&"a".repeat(16_000)));
    let with = |tls: &str, steps: &[&str]| {
        run_once_with(&world, &format!("defaults: {{ tls: {{ {tls} }} }}"), steps)
    };

    let (outcomes, shown) = with("ca: ec.pem", &[&send("a"), &send("bye"), &send("b"), &large]);

    assert_eq!(outcomes.join(" "), "ok reset ok ok", "{shown}");
    for (tls, why) in [
        ("ca: cert.pem", "unknown authority"),
        ("ca: ec.pem, server_name: other.test", "other.test"),
        ("ca: ec.pem, cert: cert.pem, key: key.pem", "P-256"),
    ] {
        let (outcomes, shown) = with(tls, &[&send("a")]);
        assert!(outcomes == ["tls"] && shown.contains(why), "{shown}");
    }
}

#[needs("openssl")]
#[test]
fn openssl_takes_a_shared_key_and_a_client_certificate() {
    let world = World::new();
    certify_ec(&world);
    for (options, top, keys) in [
        (
            "-nocert -psk 0a1B2c3d -psk_identity ann -cipher PSK-AES128-CCM8:@SECLEVEL=0",
            "",
            ", psk: 0a1B2c3d, psk_identity: ann",
        ),
        (
            "-listen -cert ec.pem -key ec.key -CAfile ec.pem -Verify 1 -verify_return_error",
            "defaults: { tls: { ca: ec.pem, cert: ec.pem, key: ec.key } }",
            "",
        ),
    ] {
        let address = free_addresses(1).remove(0);
        // It ends with its input.
        let script = format!(
            "rm -f in; mkfifo in; exec openssl s_server -dtls1_2 -accept {address} {options} <> in"
        );
        let server = Process::start(world.of("sh").args(["-c", &script]));
        server.stdout.wait_for("ACCEPT", &server.stderr);

        let step = format!(r#"udp: {{ to: 'dtls://{address}', send: "a reading\n"{keys} }}"#);
        let (outcomes, shown) = run_once_with(&world, top, &[&step]);

        assert_eq!(outcomes, ["ok"], "{shown}");
        server.stdout.wait_for("a reading", &server.stderr);
    }
}

#[test]
fn a_server_without_dtls_fails_in_time() {
    let (world, socket) = (World::new(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let step =
        |address: &str| format!("timeout: 500ms, udp: {{ to: 'dtls://{address}', send: a }}");
    let other = step(&socket.local_addr().unwrap().to_string());
    std::thread::spawn(move || {
        let (_, client) = socket.recv_from(&mut [0; 2_048]).unwrap();
        socket.send_to(&[0x7f; 1_000], client).unwrap();
        socket.recv_from(&mut [0; 2_048]).map(drop)
    });

    let (outcomes, shown) = run_once(&world, &[&other, &step(&free_addresses(1)[0])]);

    assert!(
        ["tls", "timeout"].contains(&outcomes[0].as_str()) && outcomes[1] == "connect",
        "{outcomes:?} {shown}"
    );
}
