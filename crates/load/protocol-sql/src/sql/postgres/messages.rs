//! Converts between PostgreSQL's messages and the parameters, rows, and errors of this crate.

use std::io;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::contract::Status;
use hyperscale_protocol::wire::{protocol_violation, too_large, wrong_protocol};
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::{DataRowBody, ErrorResponseBody, RowDescriptionBody};
use postgres_protocol::message::frontend;

use crate::sql::driver_types::DriverType;
use crate::sql::query::{Param, SqlError};
use crate::sql::rows::{Rows, Shape};

/// The SQLSTATEs with which a server says that it does not know whether it has committed.
const UNCERTAIN_STATES: [&str; 2] = ["08007", "40003"];
/// A portal is a statement with its values. The unnamed portal needs no cleanup.
const UNNAMED_PORTAL: &str = "";
const NO_ROW_LIMIT: i32 = 0;

// The fields of an error message.
const SQLSTATE: u8 = b'C';
const MESSAGE: u8 = b'M';
const SEVERITY: u8 = b'V';
const LOCALIZED_SEVERITY: u8 = b'S';

/// Writes the messages that run a prepared statement with these values.
pub(super) fn write_execution(
    statement: &str,
    params: &[Param],
    out: &mut BytesMut,
) -> io::Result<()> {
    // An empty list selects the text format for all parameters or all columns. Otherwise, each
    // parameter has a 0 for text, or a 1 for binary data.
    let is_binary = |param: &Param| matches!(param, Param::Bytes(_));
    let listed = if params.iter().any(is_binary) { params } else { &[] };
    let formats = listed.iter().map(|param| i16::from(is_binary(param)));
    let write = |param: &Param, out: &mut BytesMut| Ok(write_param(param, out));
    frontend::bind(UNNAMED_PORTAL, statement, formats, params, write, [], out)
        .map_err(|_too_many| io::Error::other("too many `params`"))?;

    frontend::execute(UNNAMED_PORTAL, NO_ROW_LIMIT, out)?;
    frontend::sync(out);
    Ok(())
}

fn write_param(param: &Param, out: &mut BytesMut) -> IsNull {
    out.extend_from_slice(match param {
        Param::Null => return IsNull::Yes,
        Param::Bool(true) => b"true",
        Param::Bool(false) => b"false",
        Param::Number(text) | Param::Text(text) | Param::List(text) => text.as_bytes(),
        Param::Bytes(bytes) => bytes,
    });
    IsNull::No
}

/// Rejects an oversized message by its header, because the library would reserve memory for any
/// length that a message claims.
#[inline]
pub(super) fn check_length(header: [u8; 5], input: &[u8]) -> Result<(), Failure> {
    let [_type, length @ ..] = header;
    if u32::from_be_bytes(length) as usize <= KEPT_BYTES_MAX {
        return Ok(());
    }

    // The text of another protocol also looks like a huge length.
    Err(if length[0].is_ascii_graphic() {
        wrong_protocol("PostgreSQL", input)
    } else {
        too_large()
    })
}

pub(super) struct Column {
    name: String,
    shape: Shape,
    driver_type: DriverType,
}

pub(super) fn parse_columns(body: &RowDescriptionBody) -> Result<Vec<Column>, Failure> {
    let columns = body.fields().map(|field| {
        Ok(Column {
            name: field.name().to_owned(),
            shape: json_shape(field.type_oid()),
            driver_type: driver_type(field.type_oid()),
        })
    });
    columns.collect().map_err(protocol_violation)
}

/// Chooses the JSON type for an ID in the catalog `pg_type`.
const fn json_shape(type_id: u32) -> Shape {
    match type_id {
        16 => Shape::Bool,
        // `int8`, `int2`, `int4`, `oid`, `float4`, `float8`, and `numeric`.
        20 | 21 | 23 | 26 | 700 | 701 | 1_700 => Shape::Number,
        // `json` and `jsonb`.
        114 | 3_802 => Shape::Json,
        _ => Shape::Text,
    }
}

const fn driver_type(type_id: u32) -> DriverType {
    match type_id {
        // `bool`, the integers, the floats, `"char"`, `text`, `bpchar`, and `varchar`.
        16 | 20 | 21 | 23 | 700 | 701 | 18 | 25 | 1_042 | 1_043 => DriverType::Plain,
        17 => DriverType::EncodedBytes,
        // `date`, `time`, `timestamp`, `timestamptz`, and `timetz`.
        1_082 | 1_083 | 1_114 | 1_184 | 1_266 => DriverType::Time,
        _ => DriverType::Bytes,
    }
}

pub(super) fn add_row(
    body: &DataRowBody,
    columns: &[Column],
    rows: &mut Rows<'_>,
) -> Result<(), Failure> {
    for (column, range) in columns.iter().zip(body.ranges().iterator()) {
        let value = range.map_err(protocol_violation)?.map(|range| &body.buffer()[range]);
        rows.add_value(&column.name, column.shape, column.driver_type, value);
    }
    rows.end_row();
    Ok(())
}

/// Most tags of completed statements end with a row count, as in `INSERT 0 3`.
pub(super) fn row_count(tag: &[u8]) -> Option<u64> {
    let last_word = tag.rsplit(|byte| *byte == b' ').next()?;
    str::from_utf8(last_word).ok()?.parse().ok()
}

/// Reads the only byte of a `ReadyForQuery` message.
pub(super) const fn transaction_status(indicator: u8) -> Status {
    match indicator {
        b'T' => Status::Open,
        b'E' => Status::Failed,
        _ => Status::None,
    }
}

pub(super) struct ServerError {
    pub(super) error: SqlError,
    pub(super) ends_connection: bool,
}

impl ServerError {
    pub(super) fn parse(body: &ErrorResponseBody) -> Result<Self, Failure> {
        let state = error_field(body, SQLSTATE)?;
        let message = format!("{} (SQLSTATE {state})", error_field(body, MESSAGE)?);
        let is_partial = UNCERTAIN_STATES.contains(&&*state);

        // PgBouncer sends only the localized severity.
        let severities = [error_field(body, SEVERITY)?, error_field(body, LOCALIZED_SEVERITY)?];
        let ends_connection =
            severities.iter().any(|severity| severity == "FATAL" || severity == "PANIC");

        // PostgreSQL has no error numbers, so the status of every failed step is 1.
        Ok(Self { error: SqlError { number: 1, state, message, is_partial }, ends_connection })
    }
}

/// Returns an empty string if the field is missing.
fn error_field(body: &ErrorResponseBody, kind: u8) -> Result<String, Failure> {
    let field =
        body.fields().find(|field| Ok(field.type_() == kind)).map_err(protocol_violation)?;
    Ok(field
        .map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned())
        .unwrap_or_default())
}
