//! CPU time of queries and messages, beside the tools of their fields.

use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use tempfile::TempDir;

use crate::duel::{Side, duel};
use crate::process::{Core, Running, is_installed, run, spawn};
use crate::protocols::ours;
use crate::{Effort, clock};

const MESSAGE: &str = "0123456789abcdef0123456789abcdef";
const KAFKA: &str = include_str!("../../cli/tests/servers/kafka.py");

/// A directory and a free port, unless a program is missing.
fn place(programs: &[&str]) -> anyhow::Result<Option<(TempDir, u16)>> {
    if let Some(program) = programs.iter().find(|program| !is_installed(program)) {
        println!("# {program} is not installed");
        return Ok(None);
    }
    Ok(Some((tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())))
}

/// A command of words without blanks, which runs in a directory.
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
    let Some((directory, port)) = place(&["pg_config", "pgbench"])? else { return Ok(()) };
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
    let Some((directory, port)) = place(&["mariadb", "mariadbd", "sysbench"])? else {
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
    let Some((directory, port)) = place(&["mosquitto"])? else { return Ok(()) };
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

/// The same against the mock cluster of librdkafka, a request for each message.
pub(crate) fn kafka(effort: Effort) -> anyhow::Result<()> {
    let Some((directory, _)) = place(&["python3"])? else { return Ok(()) };
    let (path, count) = (directory.path(), effort.choose(200, 30_000));
    let mut cluster = Running(spawn(
        command(path, "python3 -c").arg(KAFKA).stdout(Stdio::piped()).stderr(Stdio::null()),
        Core::First,
    )?);
    let mut line = String::new();
    BufReader::new(cluster.0.stdout.take().context("the output of the cluster")?)
        .read_line(&mut line)?;
    let address = line.trim().strip_prefix("broker on ").context("Python lacks confluent_kafka")?;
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
