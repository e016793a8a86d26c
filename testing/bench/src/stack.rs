//! CPU time of database queries and messages, compared with each protocol's usual tool.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use tempfile::TempDir;

use crate::duel::{Side, duel};
use crate::process::{Core, Running, Target, free_port, is_installed, run, spawn};
use crate::protocols::{k6, ours};
use crate::{Effort, clock};

const MESSAGE: &str = "0123456789abcdef0123456789abcdef";
const KAFKA: &str = include_str!("../../e2e/tests/servers/kafka.py");
const DTLS: &str = include_str!("../../e2e/tests/servers/dtls_echo.py");

/// A temporary directory and a free port; `None` if a program is missing.
fn prepare(programs: &[&str]) -> anyhow::Result<Option<(TempDir, u16)>> {
    if let Some(program) = programs.iter().find(|program| !is_installed(program)) {
        println!("# {program} is not installed");
        return Ok(None);
    }
    Ok(Some((tempfile::tempdir()?, free_port()?)))
}

/// Builds a command that runs in `directory`, by splitting `line` at whitespace.
fn command(directory: &Path, line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).current_dir(directory);
    command
}

fn serve(mut command: Command, port: u16) -> anyhow::Result<Running> {
    let server = Running(spawn(command.stdout(Stdio::null()).stderr(Stdio::null()), Core::First)?);
    clock::until("the server listens", Duration::from_secs(30), || {
        Ok(TcpStream::connect(("127.0.0.1", port)).is_ok())
    })?;
    Ok(server)
}

/// Starts a server, and returns the last word of its first line.
fn python(directory: &Path, source: &str) -> anyhow::Result<(Running, String)> {
    let mut server = Running(spawn(
        command(directory, "python3 -c").arg(source).stdout(Stdio::piped()).stderr(Stdio::null()),
        Core::First,
    )?);
    let mut line = String::new();
    BufReader::new(server.0.stdout.take().context("the output of a server")?)
        .read_line(&mut line)?;
    let word =
        line.split_whitespace().last().context("Python lacks a module of .ci/requirements.txt")?;
    Ok((server, word.to_owned()))
}

/// Compiles a C loop around a library, for a protocol without a packaged load tool. If the library
/// is missing, the program does not exist and is skipped.
pub(crate) fn loop_of(
    directory: &Path,
    library: &str,
    source: &str,
    count: u32,
) -> anyhow::Result<Side> {
    std::fs::write(directory.join("loop.c"), source)?;
    if let Err(error) = run(
        &mut command(directory, &format!("cc -O2 -o lib{library} loop.c -l{library}")),
        Core::Any,
    ) {
        println!("# {error}");
    }
    Ok(Side { command: Command::new(directory.join(format!("lib{library}"))), count: Some(count) })
}

fn test(directory: &Path, vus: u32, each: u32, step: &str) -> anyhow::Result<Side> {
    let load = format!("{{ vus: {vus}, iterations: {each} }}");
    ours(
        directory,
        &format!("workflows: {{ main: {{ load: {load}, steps: [ {step} ] }} }}"),
        vus * each,
    )
}

/// `pgbench --select-only`: a row by a random key, over 16 connections.
pub(crate) fn postgres(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, port)) = prepare(&["pg_config", "pgbench"])? else { return Ok(()) };
    let path = directory.path();
    let programs = run(&mut command(path, "pg_config --bindir"), Core::Any)?.0;
    // PostgreSQL refuses to run as root.
    let mut server = format!("{}/", programs.trim());
    if run(&mut command(path, "id -u"), Core::Any)?.0.trim() == "0" {
        run(&mut command(path, "chown postgres ."), Core::Any)?;
        server.insert_str(0, "setpriv --reuid=postgres --regid=postgres --clear-groups ");
    }
    run(
        &mut command(path, &format!("{server}initdb --auth=trust --username=me --no-sync -D data")),
        Core::Any,
    )?;
    let _server = serve(
        command(path, &format!("{server}postgres -D data -h 127.0.0.1 -p {port} -k .")),
        port,
    )?;
    let (url, each) =
        (format!("postgres://me@127.0.0.1:{port}/postgres"), effort.choose(50, 10_000));
    let fill = || Ok(run(&mut command(path, &format!("pgbench -i {url}")), Core::Any).is_ok());
    clock::until("pgbench has made its tables", Duration::from_secs(30), fill)?;
    let query = "SELECT abalance FROM pgbench_accounts WHERE aid = $1";
    let step = format!(
        "sql: {{ url: '{url}', query: '{query}', params: [ '${{random_int(1, 100000)}}' ] }}"
    );
    let command = command(path, &format!("pgbench -n -S -M prepared -c 16 -t {each} {url}"));
    duel("postgres", effort, test(path, 16, each, &step)?, Side { command, count: Some(16 * each) })
}

/// sysbench's `oltp_point_select`, over 16 connections.
pub(crate) fn mysql(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, port)) = prepare(&["mariadb", "mariadbd", "sysbench"])? else {
        return Ok(());
    };
    let (path, each) = (directory.path(), effort.choose(50, 5_000));
    let options = format!(
        "--no-defaults --skip-grant-tables --skip-networking=0 --user=root --socket=socket --datadir={}",
        path.display()
    );
    let _server = serve(
        command(path, &format!("mariadbd {options} --bind-address=127.0.0.1 --port={port}")),
        port,
    )?;
    run(
        command(path, &format!("mariadb --no-defaults -h127.0.0.1 -P{port} -e"))
            .arg("CREATE DATABASE sbtest"),
        Core::Any,
    )?;
    let sysbench = format!("sysbench oltp_point_select --mysql-host=127.0.0.1 --mysql-port={port}");
    run(&mut command(path, &format!("{sysbench} prepare")), Core::Any)?;
    let query = "SELECT c FROM sbtest1 WHERE id = ?";
    let step = format!(
        "sql: {{ url: 'mysql://me@127.0.0.1:{port}/sbtest', query: '{query}', params: [ '${{random_int(1, 10000)}}' ] }}"
    );
    let command =
        command(path, &format!("{sysbench} --threads=16 --time=0 --events={} run", 16 * each));
    duel("mysql", effort, test(path, 16, each, &step)?, Side { command, count: Some(16 * each) })
}

/// Messages of 32 bytes over one connection, each confirmed before the next.
pub(crate) fn mqtt(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, port)) = prepare(&["mosquitto"])? else { return Ok(()) };
    let (path, count) = (directory.path(), effort.choose(200, 50_000));
    let _server = serve(command(path, &format!("mosquitto -p {port}")), port)?;
    let step = format!(
        "mqtt: {{ url: 'mqtt://127.0.0.1:{port}', version: 3, publish: a, send: {MESSAGE} }}"
    );
    let command = command(
        path,
        &format!("mosquitto_pub -h 127.0.0.1 -p {port} -q 1 -t a -m {MESSAGE} --repeat {count}"),
    );
    duel("mqtt", effort, test(path, 1, count, &step)?, Side { command, count: Some(count) })
}

/// The MQTT workload against the mock cluster of librdkafka, with one request per message.
pub(crate) fn kafka(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, _)) = prepare(&["python3"])? else { return Ok(()) };
    let (path, count) = (directory.path(), effort.choose(200, 30_000));
    let (_cluster, address) = python(path, KAFKA)?;
    std::fs::write(path.join("messages"), format!("{MESSAGE}\n").repeat(count as usize))?;
    let step = format!(
        "kafka: {{ url: 'kafka://{address}', create: true, partition: 0, stamp: false, publish: a, send: {MESSAGE} }}"
    );
    let command = command(
        path,
        &format!(
            "kcat -P -b {address} -t a -p 0 -X batch.num.messages=1 -X max.in.flight=1 -l messages"
        ),
    );
    duel("kafka", effort, test(path, 1, count, &step)?, Side { command, count: Some(count) })
}

/// The MQTT workload with NATS, where a ping confirms each message.
pub(crate) fn nats(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, port)) = prepare(&["nats-server"])? else { return Ok(()) };
    let (path, count) = (directory.path(), effort.choose(200, 30_000));
    let _server = serve(command(path, &format!("nats-server -a 127.0.0.1 -p {port}")), port)?;
    let url = format!("nats://127.0.0.1:{port}");
    let step = format!("nats: {{ url: '{url}', stamp: false, publish: a, send: {MESSAGE} }}");
    let source = format!(
        r#"#include <nats/nats.h>
        int main(void) {{
            natsConnection *to;
            if (natsConnection_ConnectTo(&to, "{url}")) return 1;
            for (int left = {count}; left > 0; left--)
                if (natsConnection_PublishString(to, "a", "{MESSAGE}") || natsConnection_Flush(to)) return 1;
        }}"#
    );
    duel("nats", effort, test(path, 1, count, &step)?, loop_of(path, "nats", &source, count)?)
}

/// Messages to an exchange of RabbitMQ, without confirmations: `amqp-publish` has none.
pub(crate) fn amqp(effort: Effort) -> anyhow::Result<()> {
    // The wrapper in `PATH` would switch to the user of the system's server.
    const SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
    let Some((directory, port)) = prepare(&[SERVER, "epmd"])? else { return Ok(()) };
    let (path, count, names, nodes) =
        (directory.path(), effort.choose(200, 100_000), free_port()?, free_port()?);
    let _names = serve(command(path, &format!("epmd -address 127.0.0.1 -port {names}")), names)?;
    std::fs::write(path.join("plugins"), "[].")?;
    let mut server = command(
        path,
        &format!(
            "env HOME={0} ERL_EPMD_PORT={names} RABBITMQ_NODENAME=bench@localhost RABBITMQ_ALLOW_INPUT=1 \
         RABBITMQ_NODE_IP_ADDRESS=127.0.0.1 RABBITMQ_NODE_PORT={port} RABBITMQ_DIST_PORT={nodes} \
         RABBITMQ_MNESIA_BASE={0} RABBITMQ_LOG_BASE={0} RABBITMQ_ENABLED_PLUGINS_FILE={0}/plugins {SERVER}",
            path.display()
        ),
    );
    server.env(
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
        "-noinput -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
    );
    let _server = serve(server, port)?;
    let url = format!("amqp://127.0.0.1:{port}");
    let step = format!(
        "amqp: {{ url: '{url}', stamp: false, confirm: false, mandatory: false, publish: a, send: {MESSAGE} }}"
    );
    std::fs::write(path.join("messages"), format!("{MESSAGE}\n").repeat(count as usize))?;
    let peer = path.join("amqp-publish");
    if is_installed("amqp-publish") {
        std::fs::write(
            &peer,
            format!("#!/bin/sh\nexec amqp-publish -u {url} -r a -l < messages\n"),
        )?;
        run(&mut command(path, "chmod +x amqp-publish"), Core::Any)?;
    }
    let theirs = Side { command: command(path, &peer.to_string_lossy()), count: Some(count) };
    duel("amqp", effort, test(path, 1, count, &step)?, theirs)
}

/// Round trips of 32 bytes in one session.
pub(crate) fn dtls(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, _)) = prepare(&["openssl", "python3"])? else { return Ok(()) };
    let (path, count) = (directory.path(), effort.choose(200, 20_000));
    let certify = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                   -keyout ec.key -out ec.pem -subj /CN=localhost";
    run(&mut command(path, certify), Core::Any)?;
    let (_server, port) = python(path, DTLS)?;
    let step = format!("udp: {{ to: 'dtls://127.0.0.1:{port}', send: {MESSAGE}, reply: true }}");
    let mut ours = test(path, 1, count, &step)?;
    ours.command.args(["--set", "defaults.tls.insecure=true"]);
    let source = format!(
        r#"#include <arpa/inet.h>
        #include <openssl/ssl.h>
        int main(void) {{
            struct sockaddr_in to = {{AF_INET, htons({port}), {{htonl(INADDR_LOOPBACK)}}}};
            int udp = socket(AF_INET, SOCK_DGRAM, 0);
            SSL *session = SSL_new(SSL_CTX_new(DTLS_client_method()));
            char reply[64];
            if (connect(udp, (void *)&to, sizeof to) || !SSL_set_fd(session, udp) || SSL_connect(session) != 1) return 1;
            for (int left = {count}; left > 0; left--)
                if (SSL_write(session, "{MESSAGE}", 32) != 32 || SSL_read(session, reply, 64) != 32) return 1;
        }}"#
    );
    duel("dtls", effort, ours, loop_of(path, "ssl", &source, count)?)
}

/// Replies of five events. k6 cannot time them, but parses each.
pub(crate) fn llm(effort: Effort) -> anyhow::Result<()> {
    let (directory, target, each) =
        (tempfile::tempdir()?, Target::start(false)?, effort.choose(20, 1_000));
    let step = format!("llm: {{ url: '{}/v1', model: m, prompt: hi }}", target.url);
    let script = format!(
        "import http from 'k6/http';
        export const options = {{ vus: 16, iterations: {}, thresholds: {{ http_req_failed: ['rate==0'] }} }};
        const asked = JSON.stringify({{ model: 'm', stream: true, messages: [{{ role: 'user', content: 'hi' }}] }});
        export default function () {{
          const reply = http.post(`${{__ENV.ADDRESS}}/v1/chat/completions`, asked);
          reply.body.split('data: ').slice(1, -1).forEach((event) => JSON.parse(event));
        }}", 16 * each
    );
    let theirs =
        Side { command: k6(directory.path(), &script, &target.url)?, count: Some(16 * each) };
    duel("llm", effort, test(directory.path(), 16, each, &step)?, theirs)
}
