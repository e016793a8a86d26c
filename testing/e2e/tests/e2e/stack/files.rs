//! FTP against pyftpdlib, and SFTP and SCP against OpenSSH.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::Shutdown;
use std::sync::{Mutex, mpsc};

use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};
use serde_json::json;

use super::{
    example_works, fails_at_bad_servers, on_one_and_three_workers, port, requests, run_once,
    run_once_with, until_listening,
};
use crate::others::certify;

const TRUSTING: &str = "defaults: { tls: { ca: cert.pem } }";

/// Three servers: in clear text without `EPSV` and with a wrong address, with explicit TLS, and
/// with implicit TLS.
const FTP: &str = r#"
import logging, sys
from pyftpdlib.authorizers import DummyAuthorizer
from pyftpdlib.handlers import FTPHandler, TLS_FTPHandler
from pyftpdlib.servers import FTPServer
logging.basicConfig(level=logging.ERROR)
users, log = DummyAuthorizer(), open("log", "a", buffering=1)
users.add_user("tester", "se cret", "home", perm="elrdw")
class Counting:
    authorizer, auth_failed_timeout, banner = users, 0.01, "files.test"
    def on_file_sent(self, path): log.write("transfer\n")
    on_file_received = on_file_sent
class Old(Counting, FTPHandler):
    masquerade_address = "127.0.0.9"
    proto_cmds = {name: it for name, it in FTPHandler.proto_cmds.items() if name != "EPSV"}
class Explicit(Counting, TLS_FTPHandler):
    certfile, keyfile, tls_control_required, tls_data_required = "cert.pem", "key.pem", True, True
class Implicit(Explicit):
    def handle(self): self.secure_connection(self.ssl_context)
    def handle_ssl_established(self): Explicit.handle(self)
servers = [FTPServer(("127.0.0.1", int(port)), it) for port, it in zip(sys.argv[1:], [Old, Explicit, Implicit])]
print("listens now", flush=True)
servers[0].serve_forever()
"#;

pub(super) fn ftp(world: &World) -> (Process, Vec<String>) {
    certify(world);
    fs::create_dir_all(world.path("home")).unwrap();
    let addresses = free_addresses(3);
    let server = Process::start(
        world.of("python3").args(["-c", FTP]).args(addresses.iter().map(|it| port(it))),
    );
    server.announced("listens");
    (server, addresses)
}

pub(super) struct Sshd {
    _server: Process,
    pub(super) address: String,
    pub(super) user: String,
}

fn printed(world: &World, program: &str, arguments: &[&str]) -> String {
    let ended = Process::start(world.of(program).args(arguments)).end(WITHIN);
    ended.expect(0);
    ended.stdout.trim().to_owned()
}

impl Sshd {
    /// Takes the keys `ed25519`, `ecdsa`, and `rsa`. Sessions begin in `home`, and write to `log`.
    pub(super) fn start(world: &World) -> Self {
        let mut known = Vec::new();
        for (name, kind) in [
            ("host", "ed25519"),
            ("ed25519", "ed25519"),
            ("ecdsa", "ecdsa"),
            ("rsa", "rsa -b 2048"),
        ] {
            printed(world, "sh", &["-c", &format!("ssh-keygen -q -N '' -f {name} -t {kind}")]);
            known.extend(
                fs::read(world.path(&format!("{name}.pub")))
                    .unwrap()
                    .into_iter()
                    .filter(|_| name != "host"),
            );
        }
        fs::create_dir(world.path("home")).unwrap();
        world.write("known", known);
        let (address, user) = (free_addresses(1).remove(0), printed(world, "id", &["-un"]));
        if user == "root" {
            // Only its service would create it.
            fs::create_dir_all("/run/sshd").unwrap();
        }
        let here = world.path("").display().to_string();
        let config = format!(
            "ListenAddress {address}\nHostKey {here}host\nAuthorizedKeysFile {here}known\nPidFile none\nStrictModes no\n\
             AuthenticationMethods publickey\nMaxSessions 2\nSetEnv HOME={here}home\n\
             Subsystem sftp /usr/lib/openssh/sftp-server -e -l INFO 2>>../log\n\
             ForceCommand cd {here}home && echo \"$SSH_ORIGINAL_COMMAND\" >>../log && eval \"$SSH_ORIGINAL_COMMAND\"\n"
        );
        world.write("sshd.conf", config);
        let server = Process::start(
            world.of("sh").args(["-c", "exec \"$(command -v sshd)\" -D -e -f sshd.conf"]),
        );
        until_listening(&address);
        Self { _server: server, address, user }
    }

    fn keys(&self, world: &World, scheme: &str, key: &str) -> String {
        let key = json!(fs::read_to_string(world.path(key)).unwrap());
        format!(
            "url: '{scheme}://{}@{}', key: {key}, host_key: '{}'",
            self.user,
            self.address,
            fingerprint(world)
        )
    }
}

fn fingerprint(world: &World) -> String {
    printed(world, "ssh-keygen", &["-lf", "host.pub"]).split(' ').nth(1).unwrap().to_owned()
}

/// Each transfer leaves one of `words` in the log.
#[track_caller]
fn totals_equal_the_log(world: &World, top: &str, servers: &[(&str, String)], words: &[&str]) {
    let steps = servers.iter().enumerate().map(|(at, (step, keys))| {
        format!(
            "{{ name: put{at}, {step}: {{ {keys}, put: 'f${{vu.id}}', send: '${{vu.iteration}}' }} }}, \
             {{ name: get{at}, {step}: {{ {keys}, get: 'f${{vu.id}}' }}, check: [ 'body == string(vu.iteration)' ] }}"
        )
    });
    let steps = steps.collect::<Vec<_>>().join(", ");
    let test = format!(
        "{top}\nworkflows: {{ main: {{ load: {{ vus: 3, iterations: 5 }}, steps: [ {steps} ] }} }}"
    );
    on_one_and_three_workers(world, &test, |summary| {
        let logged = || {
            let log = fs::read_to_string(world.path("log")).unwrap();
            words.iter().map(|word| log.matches(word).count() as u64).sum::<u64>()
        };
        until("the log has all transfers", WITHIN, || {
            (logged() >= requests(summary)).then_some(())
        });
        assert_eq!([requests(summary), logged()], [30 * servers.len() as u64; 2]);
        world.write("log", "");
    });
}

/// Checks that files arrive intact in both directions, under any name, and that a refusal or a
/// timeout does not disturb the next step.
#[track_caller]
fn transfers_work(world: &World, top: &str, step: &str, keys: &str, missing: (u16, &str)) {
    let lines: String = (0..60_000).map(|line| format!("{line}\r\n\n")).collect();
    world.write("lines", &lines);
    let odd = r#""-a 'b' $(touch c);*ü""#;
    let with = |more: &str| format!("{step}: {{ {keys}, {more} }}");
    let mut steps = vec![
        (with(&format!("put: {odd}, file: lines")), "ok"),
        (
            with(&format!("get: {odd}"))
                + &format!(
                    ", check: [ body.size() == {}, 'body.contains(\"59999\")' ]",
                    lines.len()
                ),
            "ok",
        ),
        (with("get: missing"), "rejected"),
        (with("get: missing") + &format!(", check: [ status == {} ]", missing.0), "ok"),
        (with("put: missing/a, send: a"), "rejected"),
        (with("put: large, size: 3MB"), "ok"),
        (with("get: large"), "ok"),
        (with("put: cut, size: 1GB") + ", timeout: 100ms", "timeout"),
        (with("put: empty, send: ''"), "ok"),
        (with("get: empty, keep_open: false") + ", check: [ body == '' ]", "ok"),
        (format!("{step}: {{ {keys} }}"), "ok"),
    ];
    if step != "scp" {
        steps.extend([
            (with("delete: empty"), "ok"),
            (with("delete: empty"), "rejected"),
            (with("list: .") + r#", check: [ 'json("$[-1]") == "large"' ]"#, "ok"),
        ]);
    }
    let (steps, wanted): (Vec<&str>, Vec<&str>) =
        steps.iter().map(|(step, outcome)| (step.as_str(), outcome)).unzip();

    let (outcomes, shown) = run_once_with(world, top, &steps);

    assert_eq!(outcomes, wanted, "{shown}");
    assert!(shown.contains(missing.1) && !shown.contains("PRIVATE KEY"), "{shown}");
    let stored = world.path("home").join(odd.trim_matches('"'));
    assert!(fs::read_to_string(&stored).unwrap() == lines && !world.path("home/c").exists());
    assert_eq!(fs::metadata(world.path("home/large")).unwrap().len(), 3_000_000);
    [stored, world.path("home/large")].into_iter().try_for_each(fs::remove_file).unwrap();
}

fn ftp_keys(addresses: &[String]) -> Vec<(&'static str, String)> {
    let urls = ["ftp", "ftpes", "ftps"].into_iter().zip(addresses);
    urls.map(|(scheme, address)| ("ftp", format!("url: '{scheme}://tester:se%20cret@{address}'")))
        .collect()
}

#[needs("openssl", "python:OpenSSL", "python:pyftpdlib")]
#[test]
fn the_ftp_server_has_each_transfer_once() {
    let world = World::new();
    let (_server, addresses) = ftp(&world);

    totals_equal_the_log(&world, TRUSTING, &ftp_keys(&addresses), &["transfer"]);

    let example =
        include_str!("../../../../../examples/ftp.yaml").replace("${secrets.PASSWORD}", "se cret");
    example_works(&world, &example.replace("secrets:", "#"), "127.0.0.1:21", &addresses[0]);
    let ping = world.run(["ping", &format!("ftp://tester:se%20cret@{}", addresses[0])]);
    ping.expect(0);
    assert!(ping.stdout.contains("files.test"), "{ping}");
}

#[needs("openssl", "python:OpenSSL", "python:pyftpdlib")]
#[test]
fn ftp_transfers_files_with_and_without_tls() {
    let world = World::new();
    let (_server, addresses) = ftp(&world);
    let all = ftp_keys(&addresses);

    for (step, keys) in &all {
        transfers_work(&world, TRUSTING, step, keys, (550, "550 No such file"));
    }

    let steps = all
        .iter()
        .map(|(_, keys)| format!("ftp: {{ {keys}, password: wrong }}"))
        .collect::<Vec<_>>();
    let (outcomes, shown) = run_once(&world, &steps.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(outcomes, ["rejected", "tls", "tls"], "{shown}");
    assert!(
        shown.contains("530 Authentication failed") && shown.contains("unknown authority"),
        "{shown}"
    );
}

#[needs("openssl", "python:OpenSSL", "python:pyftpdlib")]
#[test]
fn data_connections_of_ftp_obey_the_rules_of_a_worker() {
    let world = World::new();
    let (_server, addresses) = ftp(&world);
    let control = world.control();
    let _worker = world.worker_with(&control, &["--allow-target", &addresses[0]]);
    control.until_free(1);
    let keys = &ftp_keys(&addresses)[0].1;
    let steps = format!(
        "{{ name: login, ftp: {{ {keys} }} }}, {{ name: put, ftp: {{ {keys}, put: a, send: a }} }}"
    );
    let test = world.write(
        "test.yaml",
        format!(
            "workflows: {{ main: {{ load: {{ vus: 1, iterations: 1 }}, steps: [ {steps} ] }} }}"
        ),
    );

    let summary = world.summary(&control, &world.submit(&control, &test));

    assert_eq!(json!(hyperscale_testkit::outcomes(&summary)), json!({ "ok": 1 }));
    assert_eq!(summary["account"][0]["causes"][0]["cause"], "target_denied");
    assert!(!world.path("home/a").exists());
}

#[needs("scp", "ssh-keygen", "sshd")]
#[test]
fn the_ssh_server_has_each_transfer_once() {
    let world = World::new();
    let sshd = Sshd::start(&world);
    let servers = ["sftp", "scp"].map(|scheme| (scheme, sshd.keys(&world, scheme, "ed25519")));

    totals_equal_the_log(&world, "", &servers, &["close \"", "scp -"]);

    let key = json!(fs::read_to_string(world.path("ed25519")).unwrap()).to_string();
    for example in [
        include_str!("../../../../../examples/sftp.yaml"),
        include_str!("../../../../../examples/scp.yaml"),
    ] {
        let example = example.replace("\"${secrets.KEY}\"", &key).replace("secrets:", "#");
        example_works(
            &world,
            &example,
            "tester@127.0.0.1:22",
            &format!("{}@{}", sshd.user, sshd.address),
        );
    }
    for scheme in ["sftp", "scp"] {
        let ping = world.run(["ping", &format!("{scheme}://{}", sshd.address)]);
        ping.expect(0);
        assert!(ping.stdout.contains(&fingerprint(&world)), "{ping}");
    }
}

#[needs("scp", "ssh-keygen", "sshd")]
#[test]
fn sftp_and_scp_transfer_files_to_a_known_server() {
    let world = World::new();
    let sshd = Sshd::start(&world);

    transfers_work(&world, "", "sftp", &sshd.keys(&world, "sftp", "rsa"), (2, "No such file"));
    transfers_work(
        &world,
        "",
        "scp",
        &sshd.keys(&world, "scp", "ecdsa"),
        (1, "missing: No such file"),
    );

    let other_server = sshd.keys(&world, "sftp", "ed25519").replace("SHA256:", "SHA256:a");
    let steps = [other_server, sshd.keys(&world, "sftp", "host")]
        .map(|keys| format!("sftp: {{ {keys}, list: . }}"));
    let (outcomes, shown) = run_once(&world, &[&steps[0], &steps[1]]);
    assert_eq!(outcomes, ["tls", "rejected"], "{shown}");
    assert!(shown.contains(&format!("key is {}", fingerprint(&world))), "{shown}");
}

/// OpenSSH knows only the passwords of the system. The user `dialog` is asked for it.
const PASSWORDS: &str = r#"
import asyncio, asyncssh
class Server(asyncssh.SSHServer):
    def begin_auth(self, user):
        self.user = user
        return True
    def password_auth_supported(self): return self.user != "dialog"
    def kbdint_auth_supported(self): return self.user == "dialog"
    def validate_password(self, user, password): return password == "secret"
    def get_kbdint_challenge(self, *_): return "", "", "", [("Password:", False)]
    def validate_kbdint_response(self, user, answers): return answers == ["secret"]
class Files(asyncssh.SFTPServer):
    def read(self, file, offset, size): return super().read(file, offset, min(size, 5000))
async def main():
    key = asyncssh.generate_private_key("ecdsa-sha2-nistp256")
    server = await asyncssh.listen("127.0.0.1", 0, server_factory=Server, server_host_keys=[key], sftp_factory=lambda channel: Files(channel, chroot=b"."))
    print("port", server.get_port(), flush=True)
    await asyncio.Future()
asyncio.run(main())
"#;

#[needs("python:asyncssh")]
#[test]
fn sftp_logs_in_with_a_password_and_takes_short_reads() {
    let world = World::new();
    let server = Process::start(world.of("python3").args(["-c", PASSWORDS]));
    let address = format!("127.0.0.1:{}", server.announced("port"));
    let text: String = (0..20_000).map(|number| format!("{number} ")).collect();
    world.write("text", &text);
    let get = |login| {
        format!(
            "sftp: {{ url: 'sftp://{login}@{address}?host_key=any', get: text }}, \
             check: [ body.size() == {}, 'body.endsWith(\" 19999 \")' ]",
            text.len()
        )
    };
    let steps = ["ann:secret", "dialog:secret", "ann:wrong", "dialog:wrong"].map(get);

    let (outcomes, shown) = run_once(&world, &steps.each_ref().map(String::as_str));

    assert_eq!(outcomes.join(" "), "ok ok rejected rejected", "{shown}");
    world.run(["ping", &format!("sftp://ann:secret@{address}/")]).refuses(104, &["host_key"]);
}

#[test]
fn bad_servers_fail_a_transfer() {
    let world = World::new();
    fails_at_bad_servers(&world, "ftp: { url: 'ftp://ADDRESS', get: a }");
    for step in ["sftp", "scp"] {
        fails_at_bad_servers(
            &world,
            &format!("{step}: {{ url: '{step}://a:b@ADDRESS', host_key: any, get: a }}"),
        );
    }
}

#[test]
fn a_step_without_a_name_is_called_by_what_it_does() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let steps = format!(
        "{{ ftp: {{ url: 'ftp://{address}', put: a, send: a }} }}, \
         {{ sftp: {{ url: 'sftp://a:b@{address}', host_key: any, get: 'f${{vu.id}}' }} }}"
    );
    let test =
        format!("workflows: {{ main: {{ load: once, on_error: continue, steps: [ {steps} ] }} }}");

    let (_, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    let names = [0, 1].map(|at| summary["steps"][at]["name"].as_str().unwrap());
    assert_eq!(names, ["main/ftp put a", "main/sftp get"]);
}

#[test]
fn an_idle_ftp_session_answers_the_close_of_its_server() {
    let (logged_in, sessions) = mpsc::sync_channel(1);
    let server = MockServer::raw(move |mut stream| {
        stream.write_all(b"220 hello\r\n")?;
        for command in BufReader::new(stream.try_clone()?).lines() {
            match command?.split(' ').next() {
                Some("USER") => stream.write_all(b"230 welcome\r\n")?,
                Some("DELE") => break,
                _ => stream.write_all(b"200 ok\r\n")?,
            }
        }
        stream.write_all(b"250 deleted\r\n")?;
        logged_in.send(stream).map_err(io::Error::other)
    });

    // While the VU waits for a second server, that server ends the session. It responds once the
    // client has closed its side too.
    let sessions = Mutex::new(sessions);
    let witness = MockServer::raw(move |mut stream| {
        let mut session = sessions.lock().unwrap().recv().map_err(io::Error::other)?;
        session.write_all(b"421 idle for too long\r\n")?;
        session.shutdown(Shutdown::Write)?;
        discard_input(&session)?;
        writeln!(stream, "closed")
    });

    let delete = format!("ftp: {{ url: 'ftp://{}', delete: a }}", server.address());
    let wait = format!(r#"tcp: {{ to: '{}', until: "\n" }}, timeout: 10s"#, witness.address());
    let (outcomes, output) = run_once(&World::new(), &[&delete, &wait]);

    assert_eq!(outcomes, ["ok", "ok"], "{output}");
}
