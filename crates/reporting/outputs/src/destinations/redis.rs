//! A Redis stream with one entry per row.

use hyperscale_net::{Dialer, Origin, Stream};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use url::Url;

use crate::delivery::endpoint::{origin, percent_decode};
use crate::delivery::failure::Failure;
use crate::delivery::response::detail_suffix;
use crate::delivery::transport::{Client, SendFuture, Transport};
use crate::destinations::json::JsonLines;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::rows;

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "redis", open: |destination| Ok(open(destination)?) };

const ADVICE: &str = "write redis://USER:PASSWORD@HOST/0?stream=NAME";
const DEFAULT_PORT: u16 = 6379;
const LINE_BYTES_MAX: u64 = 4_096;
/// Error codes after which a retry may succeed.
const TRANSIENT: [&str; 7] =
    ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "OOM", "READONLY", "TRYAGAIN"];

#[derive(Debug, thiserror::Error)]
enum RedisUrlError {
    #[error("`{destination}` is not a Redis URL; {ADVICE}")]
    NotRedis { destination: String },
    #[error("the path is not a database number; {ADVICE}")]
    InvalidDatabase,
    #[error("invalid option `{name}`; expected stream=NAME or maxlen=N")]
    InvalidOption { name: String },
}

/// The name and the arguments of a command.
type Command = Vec<String>;

fn command(words: &[&str]) -> Command {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn open(destination: &str) -> Result<OutputParts, RedisUrlError> {
    let url = match Url::parse(destination) {
        Ok(url) if matches!(url.scheme(), "redis" | "rediss") && url.has_host() => url,
        _ => return Err(RedisUrlError::NotRedis { destination: destination.to_owned() }),
    };

    let redis = Redis {
        origin: Origin {
            is_tls: url.scheme() == "rediss",
            port: url.port().unwrap_or(DEFAULT_PORT),
            ..origin(&url)
        },
        setup_commands: setup_commands(&url)?,
        xadd_prefix: xadd_prefix(&url)?,
        connection: None,
    };
    Ok(OutputParts { format: Box::new(JsonLines), transport: Transport::Custom(Box::new(redis)) })
}

/// Returns the commands that log in and select the database.
fn setup_commands(url: &Url) -> Result<Vec<Command>, RedisUrlError> {
    let mut commands = Vec::new();

    match (url.username(), url.password()) {
        ("", None) => {}
        // Both `:PASSWORD@` and `PASSWORD@` log in as the default user.
        ("", Some(password)) | (password, None) => {
            commands.push(command(&["AUTH", &percent_decode(password)]));
        }
        (user, Some(password)) => {
            commands.push(command(&["AUTH", &percent_decode(user), &percent_decode(password)]));
        }
    }

    match url.path().trim_start_matches('/') {
        "" => {}
        number if number.parse::<u32>().is_ok() => commands.push(command(&["SELECT", number])),
        _ => return Err(RedisUrlError::InvalidDatabase),
    }
    Ok(commands)
}

fn xadd_prefix(url: &Url) -> Result<Command, RedisUrlError> {
    let mut stream = "hyperscale".to_owned();
    let mut max_length = None;
    for (name, value) in url.query_pairs() {
        match &*name {
            "stream" if !value.is_empty() => stream = value.into_owned(),
            "maxlen" if value.parse::<u64>().is_ok_and(|length| length > 0) => {
                max_length = Some(value);
            }
            _ => return Err(RedisUrlError::InvalidOption { name: name.into_owned() }),
        }
    }

    // `~` allows approximate trimming, and `*` lets Redis choose the ID of the entry.
    Ok(match max_length {
        Some(length) => command(&["XADD", &stream, "MAXLEN", "~", &length, "*"]),
        None => command(&["XADD", &stream, "*"]),
    })
}

struct Redis {
    origin: Origin,
    /// Commands to send first on a new connection.
    setup_commands: Vec<Command>,
    /// `XADD` without the fields of the entry.
    xadd_prefix: Command,
    connection: Option<Connection>,
}

impl Client for Redis {
    fn send<'a>(&'a mut self, lines: &'a [u8], dialer: &'a Dialer) -> SendFuture<'a> {
        Box::pin(async {
            let commands: Vec<_> = rows::parse(lines)?.iter().map(|row| self.xadd(row)).collect();

            // The connection is put back only on success, so an error or a timeout closes it.
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect(dialer).await?,
            };
            connection.execute(&commands).await?;
            self.connection = Some(connection);
            Ok(())
        })
    }
}

impl Redis {
    fn xadd(&self, row: &Value) -> Command {
        let mut command = self.xadd_prefix.clone();
        command.extend(["id".to_owned(), rows::id(row), "row".to_owned(), row.to_string()]);
        command
    }

    async fn connect(&self, dialer: &Dialer) -> Result<Connection, Failure> {
        let (stream, _) = dialer.dial(&self.origin, &[]).await?;
        let mut connection = Connection(BufReader::new(stream));

        // No row is pipelined behind these: if `SELECT` failed, it would go to another database.
        connection.execute(&self.setup_commands).await?;
        Ok(connection)
    }
}

/// Speaks as much of Redis's protocol, RESP, as `AUTH`, `SELECT`, and `XADD` need.
struct Connection(BufReader<Stream>);

impl Connection {
    /// Writes all commands at once, each as an array of bulk strings, and checks their replies.
    async fn execute(&mut self, commands: &[Command]) -> Result<(), Failure> {
        let mut text = String::new();
        for command in commands {
            text.push_str(&format!("*{}\r\n", command.len()));
            text.extend(command.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())));
        }
        self.0.get_mut().write(text.as_bytes()).await.map_err(Failure::transient)?;

        for _ in commands {
            self.check_reply().await?;
        }
        Ok(())
    }

    async fn check_reply(&mut self) -> Result<(), Failure> {
        let reply = self.read_line().await?;

        match reply.split_at_checked(1) {
            Some(("+", "OK")) => Ok(()),
            // `XADD` returns the length of the new entry's short ID, and the ID on the next line.
            Some(("$", length)) if length.parse::<u8>().is_ok() => self.read_line().await.map(drop),
            Some(("-", error)) => Err(classify_error(error)),
            _ => {
                Err(Failure::Permanent(format!("the server is not Redis{}", detail_suffix(&reply))))
            }
        }
    }

    async fn read_line(&mut self) -> Result<String, Failure> {
        let mut line = Vec::new();
        let mut limited = (&mut self.0).take(LINE_BYTES_MAX);
        limited.read_until(b'\n', &mut line).await.map_err(Failure::transient)?;

        if line.is_empty() {
            return Err(Failure::transient("the server closed the connection"));
        }
        Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned())
    }
}

fn classify_error(error: &str) -> Failure {
    let reason = format!("Redis refused{}", detail_suffix(error));
    let is_transient = TRANSIENT.iter().any(|code| error.starts_with(code));
    if is_transient { Failure::Transient(reason) } else { Failure::Permanent(reason) }
}
