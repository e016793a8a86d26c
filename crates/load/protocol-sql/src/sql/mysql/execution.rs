//! Encodes the command that runs a prepared statement.
//!
//! The library's encoder allocates three times per query, and can send decimals only as strings.

use mysql_common::constants::{ColumnType, Command};
use mysql_common::io::BufMutExt as _;

use crate::sql::query::Param;

const NO_CURSOR: u8 = 0;
const ITERATION_COUNT: u32 = 1;
const TYPES_FOLLOW: u8 = 1;
/// A parameter's type is followed by a byte of flags.
const TYPE_BYTES: usize = 2;
const NO_FLAGS: u8 = 0;
const UNSIGNED: u8 = 0x80;

/// Replaces `packet` with the payload of a `COM_STMT_EXECUTE`.
pub(super) fn write_command(statement_id: u32, params: &[Param], packet: &mut Vec<u8>) {
    packet.clear();
    packet.push(Command::COM_STMT_EXECUTE as u8);
    packet.extend_from_slice(&statement_id.to_le_bytes());
    packet.push(NO_CURSOR);
    packet.extend_from_slice(&ITERATION_COUNT.to_le_bytes());
    if params.is_empty() {
        return;
    }

    // A bitmap of the nulls, a flag, and all types precede the first value.
    let nulls_start = packet.len();
    let types_start = nulls_start + params.len().div_ceil(8) + 1;
    packet.resize(types_start + TYPE_BYTES * params.len(), 0);
    packet[types_start - 1] = TYPES_FOLLOW;

    for (index, param) in params.iter().enumerate() {
        let kind = match param {
            Param::Null => {
                packet[nulls_start + index / 8] |= 1 << (index % 8);
                [ColumnType::MYSQL_TYPE_NULL as u8, NO_FLAGS]
            }
            Param::Bool(is_true) => write_number(if *is_true { "1" } else { "0" }, packet),
            Param::Number(text) => write_number(text, packet),
            Param::Text(text) | Param::List(text) => write_string(text.as_bytes(), packet),
            Param::Bytes(bytes) => write_string(bytes, packet),
        };
        packet[types_start + TYPE_BYTES * index..][..TYPE_BYTES].copy_from_slice(&kind);
    }
}

/// Appends a string, and returns its type.
fn write_string(bytes: &[u8], packet: &mut Vec<u8>) -> [u8; TYPE_BYTES] {
    packet.put_lenenc_str(bytes);
    [ColumnType::MYSQL_TYPE_VAR_STRING as u8, NO_FLAGS]
}

/// Appends a number, and returns its type.
fn write_number(text: &str, packet: &mut Vec<u8>) -> [u8; TYPE_BYTES] {
    if let Ok(number) = text.parse::<i64>() {
        packet.extend_from_slice(&number.to_le_bytes());
        return [ColumnType::MYSQL_TYPE_LONGLONG as u8, NO_FLAGS];
    }
    if let Ok(number) = text.parse::<u64>() {
        packet.extend_from_slice(&number.to_le_bytes());
        return [ColumnType::MYSQL_TYPE_LONGLONG as u8, UNSIGNED];
    }
    // As in SQL, only a number with an exponent is a floating-point number.
    if text.contains(['e', 'E'])
        && let Ok(number) = text.parse::<f64>()
    {
        packet.extend_from_slice(&number.to_le_bytes());
        return [ColumnType::MYSQL_TYPE_DOUBLE as u8, NO_FLAGS];
    }

    // A decimal is sent as its digits, so that it stays exact. With the type of a string, 10.5
    // would be less than 9.5.
    packet.put_lenenc_str(text.as_bytes());
    [ColumnType::MYSQL_TYPE_NEWDECIMAL as u8, NO_FLAGS]
}

#[cfg(test)]
mod tests {
    use mysql_common::packets::ComStmtExecuteRequestBuilder;
    use mysql_common::proto::MySerialize as _;
    use mysql_common::value::Value;

    use super::*;

    fn random_param(random: &mut fastrand::Rng) -> (Param, Value) {
        let signed = random.i64(..) >> random.u32(..64);
        let unsigned = random.u64(..) | (1 << 63);
        let float = random.f64();
        let text = "é".repeat(random.usize(..200));
        match random.u8(..6) {
            0 => (Param::Null, Value::NULL),
            1 => (Param::Bool(signed > 0), Value::Int(i64::from(signed > 0))),
            2 => (Param::Number(signed.to_string()), Value::Int(signed)),
            3 => (Param::Number(unsigned.to_string()), Value::UInt(unsigned)),
            4 => (Param::Number(format!("{float:e}")), Value::Double(float)),
            _ => (Param::Text(text.clone()), Value::Bytes(text.into_bytes())),
        }
    }

    #[test]
    fn commands_equal_those_of_the_library() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut packet = Vec::new();
        for _ in 0..1_000 {
            let id = random.u32(..);
            let count = random.usize(..20);
            let (params, values): (Vec<_>, Vec<_>) =
                (0..count).map(|_| random_param(&mut random)).unzip();
            let (request, _) = ComStmtExecuteRequestBuilder::new(id).build(&values);
            let mut expected = Vec::new();
            request.serialize(&mut expected);

            write_command(id, &params, &mut packet);

            assert_eq!(packet, expected, "{params:?}");
        }
    }

    #[test]
    fn a_decimal_keeps_its_digits() {
        let mut packet = Vec::new();

        write_command(1, &[Param::Number("10.50".to_owned())], &mut packet);

        assert!(packet.ends_with(b"\xf6\x00\x0510.50"), "{packet:?}");
    }
}
