//! CPU time of HTTP/2 compared with h2load, and of gRPC and WebSocket compared with k6.

use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::duel::{Side, duel};
use crate::process::{Target, hyperscale, is_installed};
use crate::{Effort, nginx};

const PROTO: &str = include_str!("../../../examples/echo.proto");

const GRPC_SCRIPT: &str = "
import grpc from 'k6/net/grpc';
const client = new grpc.Client();
client.load(['.'], 'echo.proto');
export default function () {
  if (__ITER === 0) client.connect(__ENV.ADDRESS, { plaintext: true });
  client.invoke('shop.Store/Echo', { id: 7, name: 'seven' });
}";

const WEBSOCKET_SCRIPT: &str = "
import ws from 'k6/ws';
export default function () {
  let left = Number(__ENV.MESSAGES);
  ws.connect(`ws://${__ENV.ADDRESS}/`, (socket) => {
    const send = () => (left-- > 0 ? socket.send('0123456789abcdef0123456789abcdef') : socket.close());
    socket.on('open', send);
    socket.on('message', send);
  });
}";

/// 8 connections with 16 streams each, over TLS, against nginx.
pub(crate) fn http2(effort: Effort) -> anyhow::Result<()> {
    if !is_installed("nginx") || !is_installed("openssl") {
        println!("# nginx or openssl is not installed");
        return Ok(());
    }
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let (_nginx, url) = nginx::with_tls(directory.path())?;
    let each = effort.choose(20, 4_000);
    let test = format!(
        "defaults: {{ tls: {{ insecure: true }}, http: {{ connections: pool, pool_size: 8 }} }}\n\
         workflows: {{ main: {{ load: {{ vus: 128, iterations: {each} }}, steps: [ get: '{url}' ] }} }}"
    );
    let count = 128 * each;
    let mut h2load = Command::new("h2load");
    h2load.args(["-c8", "-m16", &format!("-n{count}"), &url]);
    duel(
        "http2",
        effort,
        ours(directory.path(), &test, count)?,
        Side { command: h2load, count: Some(count) },
    )
}

/// Unary calls of 16 VUs.
pub(crate) fn grpc(effort: Effort) -> anyhow::Result<()> {
    let target = Target::start(false)?;
    let directory = tempfile::tempdir().context("a directory for tests")?;
    std::fs::write(directory.path().join("echo.proto"), PROTO).context("writing the schema")?;
    let each = effort.choose(100, 20_000);
    let test = format!(
        "workflows: {{ main: {{ load: {{ vus: 16, iterations: {each} }}, steps: [ grpc: {{ url: '{}', \
         call: shop.Store/Echo, proto: echo.proto, message: {{ id: 7, name: seven }} }} ] }} }}",
        target.url
    );
    // k6 takes about as long for a tenth of the calls.
    let count = 16 * each / 10;
    let mut command = k6(directory.path(), GRPC_SCRIPT, &target.address)?;
    command.args(["--vus", "16", "--iterations", &count.to_string()]);
    duel(
        "grpc",
        effort,
        ours(directory.path(), &test, 16 * each)?,
        Side { command, count: Some(count) },
    )
}

/// Round trips of 32 bytes over 64 connections.
pub(crate) fn websocket(effort: Effort) -> anyhow::Result<()> {
    let target = Target::start(false)?;
    let directory = tempfile::tempdir().context("a directory for tests")?;
    let each = effort.choose(20, 3_000);
    let test = format!(
        "target: {}\nworkflows: {{ main: {{ load: {{ vus: 64, iterations: {each} }}, \
         each_vu: {{ setup: [ websocket: {{ connect: / }} ] }}, \
         steps: [ websocket: {{ send: 0123456789abcdef0123456789abcdef, expect: '' }} ] }} }}",
        target.url
    );
    let count = 64 * each;
    let mut command = k6(directory.path(), WEBSOCKET_SCRIPT, &target.address)?;
    command.args(["--vus", "64", "--iterations", "64", "-e", &format!("MESSAGES={each}")]);
    duel(
        "websocket",
        effort,
        ours(directory.path(), &test, count)?,
        Side { command, count: Some(count) },
    )
}

/// Runs a test that fails unless all of its requests succeed.
pub(crate) fn ours(directory: &Path, test: &str, count: u32) -> anyhow::Result<Side> {
    let file = directory.join("test.yaml");
    let test = format!("{test}\nthresholds: [ failed == 0%, requests.count >= {count} ]\n");
    std::fs::write(&file, test).context("writing the test")?;
    let mut command = hyperscale()?;
    command.args(["run", "--cores", "1", "--quiet"]).arg(file);
    Ok(Side { command, count: Some(count) })
}

pub(crate) fn k6(
    directory: &Path,
    script: &str,
    address: impl std::fmt::Display,
) -> anyhow::Result<Command> {
    let file = directory.join("script.js");
    std::fs::write(&file, script).context("writing the script")?;
    let mut command = Command::new("k6");
    command.args(["run", "--quiet", "--no-usage-report", "-e"]);
    command.arg(format!("ADDRESS={address}")).arg(file);
    Ok(command)
}
