//! CPU time of HTTP/2 beside h2load, and of gRPC and WebSocket beside k6.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;

use crate::duel::{Side, duel};
use crate::process::{Core, Running, Target, hyperscale, is_installed, run, spawn};
use crate::{Effort, clock};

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
    let (_nginx, url) = nginx(directory.path())?;
    let each = effort.choose(20, 4_000);
    let test = format!(
        "defaults: {{ tls: {{ insecure: true }}, http: {{ connections: pool, pool_size: 8 }} }}\n\
         workflows: {{ main: {{ load: {{ vus: 128, iterations: {each} }}, steps: [ get: '{url}' ] }} }}"
    );
    let count = 128 * each;
    let mut h2load = Command::new("h2load");
    h2load.args(["-c8", "-m16", &format!("-n{count}"), &url]);
    duel("http2", effort, ours(directory.path(), &test, count)?, Side { command: h2load, count })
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
    // k6 needs as long for a tenth of the calls.
    let count = 16 * each / 10;
    let mut command = k6(directory.path(), GRPC_SCRIPT, &target)?;
    command.args(["--vus", "16", "--iterations", &count.to_string()]);
    duel("grpc", effort, ours(directory.path(), &test, 16 * each)?, Side { command, count })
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
    let mut command = k6(directory.path(), WEBSOCKET_SCRIPT, &target)?;
    command.args(["--vus", "64", "--iterations", "64", "-e", &format!("MESSAGES={each}")]);
    duel("websocket", effort, ours(directory.path(), &test, count)?, Side { command, count })
}

/// Runs a test that fails unless all of its requests succeed.
fn ours(directory: &Path, test: &str, count: u32) -> anyhow::Result<Side> {
    let file = directory.join("test.yaml");
    let test = format!("{test}\nthresholds: [ failed == 0%, requests.count >= {count} ]\n");
    std::fs::write(&file, test).context("writing the test")?;
    let mut command = hyperscale()?;
    command.args(["run", "--cores", "1", "--quiet"]).arg(file);
    Ok(Side { command, count })
}

fn k6(directory: &Path, script: &str, target: &Target) -> anyhow::Result<Command> {
    let file = directory.join("script.js");
    std::fs::write(&file, script).context("writing the script")?;
    let mut command = Command::new("k6");
    command.args(["run", "--quiet", "--no-usage-report", "-e"]);
    command.arg(format!("ADDRESS={}", target.address)).arg(file);
    Ok(command)
}

/// Starts nginx on the first core; returns it and its URL.
fn nginx(directory: &Path) -> anyhow::Result<(Running, String)> {
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=bench";
    run(Command::new("openssl").args(request.split(' ')).current_dir(directory), Core::Any)?;
    let address = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
    let address = address.context("a free port")?;
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log error.log; events {{}} http {{ \
         access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; \
         uwsgi_temp_path .; scgi_temp_path .; keepalive_requests 100000000; \
         http2_max_concurrent_streams 16; server {{ listen {address} ssl http2; ssl_protocols TLSv1.3; \
         ssl_certificate cert.pem; ssl_certificate_key key.pem; return 200 ok; }} }}"
    );
    let file = directory.join("nginx.conf");
    std::fs::write(&file, config).context("writing the configuration of nginx")?;
    let mut command = Command::new("nginx");
    command.arg("-p").arg(directory).arg("-c").arg(file);
    let nginx = Running(spawn(&mut command, Core::First)?);
    clock::until("nginx listens", Duration::from_secs(10), || {
        Ok(TcpStream::connect(address).is_ok())
    })?;
    Ok((nginx, format!("https://{address}/")))
}
