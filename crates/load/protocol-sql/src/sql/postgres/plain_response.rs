//! Reads the usual response to a prepared statement in place, if nothing needs its values.
//!
//! The library gives each message a reference-counted buffer, which costs more than reading it.

use hyperscale_protocol::contract::Status;

use crate::sql::postgres::messages::{row_count, transaction_status};

const BIND_COMPLETE: &[u8] = b"2\0\0\0\x04";
const DATA_ROW: u8 = b'D';
const COMMAND_COMPLETE: u8 = b'C';
const READY_FOR_QUERY: u8 = b'Z';

/// The complete response to one successful statement, without any notices or descriptions.
#[derive(Debug, PartialEq)]
pub(super) struct PlainResponse {
    /// Rows that were returned or changed.
    pub(super) row_count: u64,
    pub(super) status: Status,
}

impl PlainResponse {
    /// Returns `None` unless `input` is exactly one such response.
    pub(super) fn parse(input: &[u8]) -> Option<Self> {
        let mut rest = input.strip_prefix(BIND_COMPLETE).unwrap_or(input);
        let mut returned_rows = 0;
        let tag = loop {
            let (&[kind, length @ ..], tail) = rest.split_first_chunk::<5>()?;
            // The length includes its own bytes.
            let body_bytes = (u32::from_be_bytes(length) as usize).checked_sub(length.len())?;
            let (body, tail) = tail.split_at_checked(body_bytes)?;
            rest = tail;

            match (kind, body) {
                // A row begins with a 16-bit count of its values.
                (DATA_ROW, [_, _, ..]) => returned_rows += 1,
                (COMMAND_COMPLETE, [tag @ .., 0]) => break tag,
                _ => return None,
            }
        };

        let &[READY_FOR_QUERY, 0, 0, 0, 5, status] = rest else { return None };
        let is_printable = tag.iter().all(|byte| matches!(byte, b' '..=b'~'));
        is_printable.then(|| Self {
            row_count: row_count(tag).unwrap_or(returned_rows),
            status: transaction_status(status),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use postgres_protocol::message::backend::Message;

    use super::*;

    fn message(kind: u8, body: &[u8]) -> Vec<u8> {
        let mut bytes = vec![kind];
        bytes.extend(u32::try_from(body.len() + 4).unwrap().to_be_bytes());
        bytes.extend(body);
        bytes
    }

    fn random_response(random: &mut fastrand::Rng) -> Vec<u8> {
        let tag = random.choice(["SELECT 12\0", "INSERT 0 3\0", "SHOW\0", "DROP TABLE\0"]).unwrap();
        let mut bytes = BIND_COMPLETE.repeat(random.usize(..2));
        bytes.extend(message(DATA_ROW, b"\0\x01\0\0\0\x01x").repeat(random.usize(..4)));
        bytes.extend(message(COMMAND_COMPLETE, tag.as_bytes()));
        bytes.extend(message(READY_FOR_QUERY, &[random.choice(*b"ITE").unwrap()]));
        bytes
    }

    fn parse_with_library(input: &[u8]) -> PlainResponse {
        let mut input = BytesMut::from(input);
        let mut count = 0;
        loop {
            match Message::parse(&mut input).unwrap().unwrap() {
                Message::BindComplete => {}
                Message::DataRow(_) => count += 1,
                Message::CommandComplete(body) => {
                    let last_word = body.tag().unwrap().rsplit(' ').next().unwrap();
                    count = last_word.parse::<u64>().unwrap_or(count);
                }
                Message::ReadyForQuery(body) if input.is_empty() => {
                    return PlainResponse {
                        row_count: count,
                        status: transaction_status(body.status()),
                    };
                }
                _ => panic!("the response is not plain"),
            }
        }
    }

    #[test]
    fn a_complete_response_is_read_as_the_library_reads_it() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..1_000 {
            let bytes = random_response(&mut random);

            assert_eq!(PlainResponse::parse(&bytes), Some(parse_with_library(&bytes)));
            assert_eq!(PlainResponse::parse(&bytes[..random.usize(..bytes.len())]), None);
            assert_eq!(PlainResponse::parse(&bytes.repeat(2)), None);
        }
    }

    #[test]
    fn a_damaged_response_is_accepted_only_if_the_library_agrees() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..10_000 {
            let mut bytes = random_response(&mut random);
            let index = random.usize(..bytes.len());
            bytes[index] = random.u8(..);

            if let Some(response) = PlainResponse::parse(&bytes) {
                assert_eq!(response, parse_with_library(&bytes), "{bytes:?}");
            }
        }
    }
}
