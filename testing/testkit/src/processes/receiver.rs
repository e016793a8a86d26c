//! An HTTP server that records each request with its headers and its body.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Debug, Clone)]
pub struct Received {
    /// Method and target.
    pub line: String,
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

pub struct Receiver {
    pub address: String,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Receiver {
    /// Responds as the target of the golden files did.
    pub fn start() -> Self {
        Self::with(|request| {
            let status = if request.line == "GET /missing" { 404 } else { 200 };
            http_response(&format!("{status} X\r\nset-cookie: session=1"), r#"{"id":7}"#)
        })
    }

    /// Writes what `respond` returns. If that is empty, it closes the connection instead.
    pub fn with(respond: impl Fn(&Received) -> String + Send + Sync + 'static) -> Self {
        let respond = Arc::new(respond);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let received = Arc::<Mutex<Vec<Received>>>::default();
        let all = Arc::clone(&received);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let (stream, all) = (stream.unwrap(), Arc::clone(&all));
                let respond = Arc::clone(&respond);
                // A client may close its connection at any time.
                std::thread::spawn(move || drop(serve(&stream, &all, &*respond)));
            }
        });
        Self { address, received }
    }

    pub fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// The number of requests whose method and target begin with `prefix`.
    pub fn count(&self, prefix: &str) -> usize {
        self.received().iter().filter(|request| request.line.starts_with(prefix)).count()
    }
}

/// `head` is a status with its reason, which headers may follow.
pub fn http_response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn serve(
    mut stream: &TcpStream,
    all: &Mutex<Vec<Received>>,
    respond: &dyn Fn(&Received) -> String,
) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let lines =
            reader.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let head: Vec<String> = lines.collect::<Result<_, _>>()?;
        let Some((line, headers)) = head.split_first() else { return Ok(()) };
        let headers = headers.iter().filter_map(|header| header.split_once(": "));
        let headers: BTreeMap<_, _> =
            headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |n| n.parse().unwrap())];
        reader.read_exact(&mut body)?;
        let line = line.trim_end_matches(" HTTP/1.1").to_owned();

        let request = Received { line, headers, body };
        let response = respond(&request);
        all.lock().unwrap().push(request);
        if response.is_empty() {
            return Ok(());
        }
        stream.write_all(response.as_bytes())?;
    }
}
