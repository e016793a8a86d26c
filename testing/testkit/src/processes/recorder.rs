//! A target that records the path of each request. Each login gets a new token.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use crate::{WITHIN, now, until};

const LOGIN: &str = "/login";

pub struct Recorder {
    pub url: String,
    shared: Arc<(Mutex<Log>, Condvar)>,
}

#[derive(Default)]
struct Log {
    requests: Vec<(Instant, String)>,
    is_stalled: bool,
}

impl Recorder {
    /// Serves until the test is over.
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let shared = Arc::<(Mutex<Log>, Condvar)>::default();
        let log = Arc::clone(&shared);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, log) = (stream.unwrap(), Arc::clone(&log));
                // A killed client breaks its connection, which is not a failure here.
                std::thread::spawn(move || drop(serve(&stream, &log)));
            }
        });
        Self { url, shared }
    }

    pub fn paths(&self) -> Vec<String> {
        self.requests().into_iter().map(|(_, path)| path).collect()
    }

    /// Each path with the time of its arrival.
    pub fn requests(&self) -> Vec<(Instant, String)> {
        self.shared.0.lock().unwrap().requests.clone()
    }

    /// The number of paths with a prefix.
    pub fn count(&self, prefix: &str) -> usize {
        let log = self.shared.0.lock().unwrap();
        log.requests.iter().filter(|(_, path)| path.starts_with(prefix)).count()
    }

    #[track_caller]
    pub fn until_count(&self, prefix: &str, count: usize) {
        until(&format!("{count} × {prefix}"), WITHIN, || {
            (self.count(prefix) >= count).then_some(())
        });
    }

    /// While stalled, it reads requests but does not respond.
    pub fn stall(&self, is_stalled: bool) {
        self.shared.0.lock().unwrap().is_stalled = is_stalled;
        self.shared.1.notify_all();
    }
}

fn serve(stream: &TcpStream, (log, changed): &(Mutex<Log>, Condvar)) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let (mut writer, mut lines) = (stream, BufReader::new(stream).lines());
    while let Some(request) = lines.next() {
        let path = request?.split(' ').nth(1).unwrap_or_default().to_owned();
        while !lines.next().transpose()?.unwrap_or_default().is_empty() {}
        let mut log = log.lock().unwrap();
        let is_login = path == LOGIN;
        log.requests.push((now(), path));
        let body = match is_login {
            true => {
                let logins = log.requests.iter().filter(|(_, known)| known == LOGIN).count();
                format!("{{\"token\": \"token-{logins}\"}}")
            }
            false => "ok".to_owned(),
        };
        drop(changed.wait_while(log, |log| log.is_stalled).unwrap());
        let length = body.len();
        writer.write_all(
            format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}").as_bytes(),
        )?;
    }
    Ok(())
}
