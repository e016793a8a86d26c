//! nginx as the target, with its access log as the log.

use std::net::TcpStream;
use std::path::PathBuf;

use hyperscale_net::clock;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};
use rustix::process::Signal;

use crate::case::{Bottleneck, Case, Effect};
use crate::error::LabError;
use crate::log::{Entry, Log, Outcome};
use crate::target::Request;

/// `empty_gif` responds after the rate limiter has had its turn, which `return` does not.
const CONFIGURATION: &str = "
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    client_body_temp_path temporary;
    proxy_temp_path temporary;
    fastcgi_temp_path temporary;
    uwsgi_temp_path temporary;
    scgi_temp_path temporary;
    log_format lab '$msec $request_time $status $connection $request_uri';
    access_log access.log lab;
    limit_req_zone $server_port zone=all:1m rate=RATEr/s;
    limit_req_status 429;
    server {
        listen ADDRESS;
        location / { empty_gif; }
        LOCATIONS
    }
}
";

pub(super) struct Nginx {
    pub(super) url: String,
    process: Process,
    access_log: PathBuf,
    /// The Unix time of its start, in seconds.
    started: f64,
}

impl Nginx {
    pub(super) fn start(world: &World, case: &Case) -> Self {
        let mut locations = Vec::new();
        let mut rate = 1.0;
        if let Some(Bottleneck::Limiter { paths, capacity, burst }) = &case.target.bottleneck {
            rate = *capacity;
            let limit = format!("limit_req zone=all burst={burst} nodelay; empty_gif;");
            locations.extend(paths.iter().map(|path| format!("location = /{path} {{ {limit} }}")));
        }
        for fault in &case.target.faults {
            let Effect::Status(status) = fault.effect else { continue };
            locations.extend(
                fault.paths.iter().map(|path| format!("location = /{path} {{ return {status}; }}")),
            );
        }

        let address = free_addresses(1).remove(0);
        let configuration = CONFIGURATION
            .replace("RATE", &rate.to_string())
            .replace("ADDRESS", &address)
            .replace("LOCATIONS", &locations.join("\n"));
        world.write("nginx/nginx.conf", configuration);

        let started = clock::wall_millis() as f64 / 1_000.0;
        let mut command = world.of("nginx");
        command.arg("-p").arg(world.path("nginx")).args(["-c", "nginx.conf", "-e", "error.log"]);
        let process = Process::start(&mut command);
        until("nginx listens", WITHIN, || TcpStream::connect(&address).ok());

        Self {
            url: format!("http://{address}"),
            process,
            access_log: world.path("nginx/access.log"),
            started,
        }
    }

    pub(super) fn finish(self) -> Result<Log, LabError> {
        self.process.signal(Signal::QUIT);
        self.process.end(WITHIN).expect(0);

        let mut entries = Vec::new();
        for (line, id) in std::fs::read_to_string(&self.access_log)?.lines().zip(Entry::FIRST_ID..)
        {
            let entry = read_entry(line, self.started)
                .ok_or_else(|| LabError::AccessLog(line.to_owned()))?;
            entries.push(Entry { id, ..entry });
        }
        entries.sort_by(|a, b| a.arrival.total_cmp(&b.arrival));
        Ok(Log { entries, unix_origin: self.started, ..Log::default() }.counted_from_load())
    }
}

fn read_entry(line: &str, origin: f64) -> Option<Entry> {
    let [end, seconds, status, connection, url] = line.split(' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let end = end.parse::<f64>().ok()? - origin;

    Some(Entry {
        connection: connection.parse().ok()?,
        arrival: end - seconds.parse::<f64>().ok()?,
        head: Some(end),
        end,
        status: Some(status.parse().ok()?),
        outcome: Outcome::Answered,
        ..Request::parse(url, "").entry()
    })
}
