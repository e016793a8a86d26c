//! `hyperscale import`: a test file from a recording, an API description, or another tool's test.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use hyperscale_import::{INPUT_BYTES_MAX, Replay};
use hyperscale_runner::exit::{Exit, Failure};

use crate::input::importing::{ImportFlags, Input, import_to_file, verify_existing_test};

/// Flags of `import`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale import session.har -o test.yaml --verify
  hyperscale import access.log -o test.yaml --target http://127.0.0.1:8000 --replay
  hyperscale import openapi.yaml -o test.yaml --target http://127.0.0.1:8000
  hyperscale import shop.postman_collection.json -o test.yaml --postman-env staging.json")]
pub(crate) struct ImportArgs {
    /// HAR, curl commands, OpenAPI, a Postman collection, a JMeter plan, an access log or a list
    /// of URLs, plain or compressed with gzip; `-` for standard input
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Postman environment with the values of a collection's variables
    #[arg(long, value_name = "FILE")]
    pub(crate) postman_env: Option<PathBuf>,
    /// Replay an access log with its original timing. By default, the test sends the same mix of
    /// requests at the log's average rate
    #[arg(long)]
    pub(crate) replay: bool,
    /// With --replay, send each visitor's requests in order from one VU. Visitors are identified by
    /// IP address and user agent
    #[arg(long, requires = "replay")]
    pub(crate) sessions: bool,
    /// With --verify, check the existing test file and keep your edits
    #[arg(long, requires = "verify", conflicts_with_all = ["force", "strict", "target"])]
    pub(crate) keep: bool,
    #[command(flatten)]
    pub(crate) flags: ImportFlags,
}

pub(crate) async fn import(args: ImportArgs) -> Result<Exit, Failure> {
    let writes_test_file = !args.keep;
    args.flags.check(writes_test_file)?;

    let replay = if args.sessions { Replay::Sessions } else { Replay::Lines };
    let input = Input {
        name: &args.file.display().to_string(),
        bytes: read_bytes(&args.file)?,
        environment: args.postman_env.as_deref().map(read_text).transpose()?,
        replay: args.replay.then_some(replay),
        directory: Some(crate::input::importing::directory_of(&args.file)),
    };

    if writes_test_file {
        Box::pin(import_to_file(input, &args.flags)).await
    } else {
        Box::pin(verify_existing_test(input, &args.flags)).await
    }
}

fn read_text(path: &Path) -> Result<String, Failure> {
    let bytes = read_bytes(path)?;
    let decoded = hyperscale_charset::decode(&bytes).map_err(|error| {
        Failure::caused(Exit::Invalid, &format!("cannot read {}", path.display()), &error)
    })?;
    Ok(decoded.text.to_string())
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let name = path.display();
    match read_at_most(path, INPUT_BYTES_MAX as u64) {
        Ok(Some(bytes)) => Ok(bytes),
        Ok(None) => {
            let limit_gib = INPUT_BYTES_MAX >> 30;
            let message = format!("{name} is larger than {limit_gib} GiB; import a part of it");
            Err(Failure::new(Exit::Invalid, message))
        }
        Err(error) => Err(Failure::caused(Exit::Io, &format!("cannot read {name}"), &error)),
    }
}

/// Reads a file, or standard input for `-`. Returns `None` if it has more than `limit` bytes.
fn read_at_most(path: &Path, limit: u64) -> std::io::Result<Option<Vec<u8>>> {
    // A pipe has no known size, so one more byte is read to find out whether it is too large.
    let mut bytes = Vec::new();
    if path == Path::new("-") {
        std::io::stdin().take(limit + 1).read_to_end(&mut bytes)?;
    } else {
        let file = hyperscale_system::files::open_input(path)?;
        if file.metadata()?.len() > limit {
            return Ok(None);
        }
        file.take(limit + 1).read_to_end(&mut bytes)?;
    }

    Ok((bytes.len() as u64 <= limit).then_some(bytes))
}
