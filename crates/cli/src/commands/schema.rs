//! `hyperscale schema`: the JSON Schema of test files.

use std::io::Write as _;

use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::json_schema;

pub(crate) fn schema() -> Result<Exit, Failure> {
    let text = serde_json::to_string_pretty(&json_schema(hyperscale_protocols::ALL))
        .map_err(|error| Failure::internal("cannot write the schema", &error))?;
    writeln!(std::io::stdout(), "{text}")
        .map_err(|error| Failure::caused(Exit::Io, "cannot write", &error))?;
    Ok(Exit::Passed)
}
