//! nginx as the target, on the first core.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;

use crate::clock;
use crate::process::{Core, Running, run, spawn};

/// Starts nginx with HTTP/2 over TLS; returns it and its URL.
pub(crate) fn with_tls(directory: &Path) -> anyhow::Result<(Running, String)> {
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=bench";
    run(Command::new("openssl").args(request.split(' ')).current_dir(directory), Core::Any)?;
    let server = " ssl http2; ssl_protocols TLSv1.3; ssl_certificate cert.pem; \
                  ssl_certificate_key key.pem; return 200 ok;";
    start(directory, "https", server)
}

/// Starts nginx with the files of a directory, and a tiny response at `/`; returns it and its URL.
pub(crate) fn with_files(directory: &Path) -> anyhow::Result<(Running, String)> {
    let server = "; root .; open_file_cache max=9; types { application/json json; text/html html; } \
                  location = / { return 200 ok; } location = /status { stub_status; }";
    start(directory, "http", server)
}

/// The number of requests that a server of `with_files` has received, including this query.
pub(crate) fn request_count(url: &str) -> anyhow::Result<u32> {
    let address = url.trim_start_matches("http://").trim_end_matches('/');
    let body = crate::http::get(address, "/status")?;
    let status = String::from_utf8_lossy(&body);

    // The third line counts accepted connections, handled connections, and requests.
    let count = status.lines().nth(2).and_then(|line| line.split_whitespace().nth(2)?.parse().ok());
    count.with_context(|| format!("no request count in the status of nginx: {status}"))
}

fn start(directory: &Path, scheme: &str, server: &str) -> anyhow::Result<(Running, String)> {
    let address = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
    let address = address.context("a free port")?;
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log error.log; \
         events {{ worker_connections 2048; }} http {{ \
         access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; \
         uwsgi_temp_path .; scgi_temp_path .; keepalive_requests 100000000; \
         http2_max_concurrent_streams 16; server {{ listen {address}{server} }} }}"
    );
    let file = directory.join("nginx.conf");
    std::fs::write(&file, config).context("writing the configuration of nginx")?;
    let mut command = Command::new("nginx");
    command.arg("-p").arg(directory).arg("-c").arg(file);
    let nginx = Running(spawn(&mut command, Core::First)?);
    clock::until("nginx listens", Duration::from_secs(10), || {
        Ok(TcpStream::connect(address).is_ok())
    })?;
    Ok((nginx, format!("{scheme}://{address}/")))
}
