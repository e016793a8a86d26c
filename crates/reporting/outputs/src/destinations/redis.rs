//! A Redis stream with one entry per row.

use hyperscale_net::{Dialer, Origin, Stream};
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use url::Url;

use crate::delivery::endpoint::origin;
use crate::delivery::failure::Failure;
use crate::delivery::response::detail;
use crate::delivery::send::{Receiver, Sending, Transport};
use crate::destinations::json::Json;
use crate::live::rows;
use crate::{OutputKind, OutputParts};

pub(crate) const OUTPUT: OutputKind = OutputKind { name: "redis", open };

const EXAMPLE: &str = "write redis://USER:PASSWORD@HOST/0?stream=NAME";
const LINE_BYTES_MAX: u64 = 4_096;
/// Error codes after which a retry may succeed.
const TRANSIENT: [&str; 7] =
    ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "OOM", "READONLY", "TRYAGAIN"];

type Command = Vec<String>;

struct Redis {
    origin: Origin,
    /// Commands to send first on a new connection.
    greeting: Vec<Command>,
    /// `XADD` without the fields.
    add: Command,
    connection: Option<BufReader<Stream>>,
}

fn open(destination: &str) -> Result<OutputParts, String> {
    let url = Url::parse(destination).ok();
    let url = url.filter(|url| matches!(url.scheme(), "redis" | "rediss") && url.has_host());
    let url = url.ok_or_else(|| format!("`{destination}` is not a URL of Redis; {EXAMPLE}"))?;
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Command>();
    let plain = |text| percent_decode_str(text).decode_utf8_lossy();
    let mut greeting = Vec::new();
    match (url.username(), url.password()) {
        ("", None) => {}
        ("", Some(password)) | (password, None) => {
            greeting.push(words(&["AUTH", &plain(password)]))
        }
        (user, Some(password)) => greeting.push(words(&["AUTH", &plain(user), &plain(password)])),
    }
    match url.path().trim_start_matches('/') {
        "" => {}
        number if number.parse::<u32>().is_ok() => greeting.push(words(&["SELECT", number])),
        _ => return Err(format!("the path is not the number of a database; {EXAMPLE}")),
    }
    let (mut stream, mut trim) = ("hyperscale".to_owned(), Vec::new());
    for (name, value) in url.query_pairs() {
        match &*name {
            "stream" if !value.is_empty() => stream = value.into_owned(),
            "maxlen" if value.parse::<u64>().is_ok_and(|most| most > 0) => {
                trim = words(&["MAXLEN", "~", &value]);
            }
            _ => {
                return Err(format!("invalid option `{name}`; there are stream=NAME and maxlen=N"));
            }
        }
    }
    let add = [words(&["XADD", &stream]), trim, words(&["*"])].concat();
    let (is_tls, port) = (url.scheme() == "rediss", url.port().unwrap_or(6379));
    let redis =
        Redis { origin: Origin { is_tls, port, ..origin(&url) }, greeting, add, connection: None };
    Ok((Box::new(Json), Transport::Custom(Box::new(redis))))
}

impl Receiver for Redis {
    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> Sending<'a> {
        Box::pin(async {
            let adds = rows::parse(lines)?.into_iter().map(|row| {
                let fields = ["id".to_owned(), rows::id(&row), "row".to_owned(), row.to_string()];
                [&self.add[..], &fields].concat()
            });
            let adds: Vec<Command> = adds.collect();
            // Taken out, so that the connection is dropped after an error or a timeout.
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => {
                    let dialed = dialer.dial(&self.origin, &[]).await;
                    let (stream, _) =
                        dialed.map_err(|failure| Failure::Transient(failure.message))?;
                    let mut connection = BufReader::new(stream);
                    // Not pipelined: if `SELECT` fails, rows must not go to another database.
                    execute(&mut connection, &self.greeting).await?;
                    connection
                }
            };
            execute(&mut connection, &adds).await?;
            self.connection = Some(connection);
            Ok(())
        })
    }
}

/// Pipelines commands, and reads a status or an ID for each.
async fn execute(connection: &mut BufReader<Stream>, commands: &[Command]) -> Result<(), Failure> {
    let mut text = String::new();
    for command in commands {
        text.push_str(&format!("*{}\r\n", command.len()));
        text.extend(command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())));
    }
    connection.get_mut().write(text.as_bytes()).await.map_err(lost)?;
    for _ in commands {
        let reply = line(connection).await?;
        match reply.split_at_checked(1) {
            Some(("+", "OK")) => {}
            Some(("$", length)) if length.parse::<u8>().is_ok() => drop(line(connection).await?),
            Some(("-", error)) => {
                let why = format!("Redis refused{}", detail(error));
                let is_transient = TRANSIENT.iter().any(|code| error.starts_with(code));
                return Err(if is_transient {
                    Failure::Transient(why)
                } else {
                    Failure::Permanent(why)
                });
            }
            _ => {
                return Err(Failure::Permanent(format!(
                    "the server is not Redis{}",
                    detail(&reply)
                )));
            }
        }
    }
    Ok(())
}

async fn line(connection: &mut BufReader<Stream>) -> Result<String, Failure> {
    let mut line = Vec::new();
    if connection.take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await.map_err(lost)? == 0 {
        return Err(Failure::Transient("the server closed the connection".to_owned()));
    }
    Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned())
}

fn lost(error: std::io::Error) -> Failure {
    Failure::Transient(error.to_string())
}
