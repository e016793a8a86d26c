//! PostgreSQL and MySQL.

use serde_json::json;

use crate::Target;
use crate::conversation::{converse, join, split, step};

/// A plain query, and a prepared one.
fn query(url: &str, input: &[u8]) -> bool {
    let plain = json!({ "url": url, "query": "SELECT a" });
    let prepared = json!({ "url": url, "query": "SELECT b", "params": [1] });
    converse(&[step("sql", &plain), step("sql", &prepared)], &split(input))
}

fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &u32::try_from(body.len() + 4).unwrap().to_be_bytes(), body].concat()
}

pub(crate) const POSTGRES: Target = Target {
    name: "postgres",
    run: |input| query("postgres://ann:secret@b/shop", input),
    seeds: || {
        let ready = message(b'Z', b"I");
        let column = |kind| [&b"a\0"[..], &[0; 9], &[kind], &[0; 8]].concat();
        let result = [
            message(b'T', &[vec![0, 3], column(23), column(114), column(16)].concat()),
            message(b'D', b"\0\x03\0\0\0\x017\0\0\0\x02{}\xff\xff\xff\xff"),
            message(b'N', b"VNOTICE\0C00000\0Mhello\0\0"),
            message(b'C', b"SELECT 1\0"),
            ready.clone(),
        ]
        .concat();
        let welcome = [message(b'R', &[0; 4]), message(b'S', b"a\0b\0"), message(b'K', &[1; 8])];
        let welcome = [welcome.concat(), ready].concat();
        let prepared = [message(b'1', b""), message(b't', b"\0\0"), message(b'2', b"")].concat();
        [&b"\0\0\0\x03"[..], b"\0\0\0\x05salt", b"\0\0\0\x0aSCRAM-SHA-256\0\0"]
            .map(|login| {
                join(&[&b"N"[..], &message(b'R', login), &welcome, &result, &prepared, &result])
            })
            .into()
    },
};

/// A URL, a list as a parameter, and a query, each on a line. The server takes any of them.
pub(crate) const STEP: Target = Target {
    name: "sql-step",
    run: |input| {
        let text = String::from_utf8_lossy(input);
        let mut lines = text.splitn(3, '\n');
        let [url, list, query] = [(); 3].map(|()| lines.next().unwrap_or_default());
        let list = serde_json::from_str::<serde_json::Value>(list).unwrap_or_default();
        let ready = message(b'Z', b"I");
        let welcome = [message(b'R', &[0; 4]), ready.clone()].concat();
        // The parameter has the type `text[]`.
        let described =
            [message(b'1', b""), message(b't', b"\0\x01\0\0\x03\xf1"), message(b'n', b"")];
        let done = [message(b'2', b""), message(b'C', b"SET\0"), ready.clone()].concat();
        let described = [described.concat(), ready].concat();
        let step = step("sql", &json!({ "url": url, "query": query, "params": [list] }));
        converse(&[step], &[b"N", &welcome, &described, &done])
    },
    seeds: || {
        let url = "postgres://a:b@c:1,[::1]:2/d?connect_timeout=9&sslmode=prefer&schema=s";
        let queries = ["SET a = E'\\'' /* b */; SELECT $x$;$x$, @v := 1", "ROLLBACK TO a -- b"];
        queries.map(|query| format!("{url}\n[[1, \"a\"], [null, 2]]\n{query}").into_bytes()).into()
    },
};

/// Packets whose sequence numbers begin with `first`.
fn packets(first: u8, all: &[&[u8]]) -> Vec<u8> {
    let packet = |(number, body): (u8, &&[u8])| {
        [&[u8::try_from(body.len()).unwrap(), 0, 0, number], *body].concat()
    };
    (first..).zip(all).flat_map(packet).collect()
}

pub(crate) const MYSQL: Target = Target {
    name: "mysql",
    run: |input| query("mysql://ann:secret@b/shop", input),
    seeds: || {
        let (ok, end): (&[u8], &[u8]) = (b"\0\x01\x02\x02\0\0\0", b"\xfe\0\0\x02\0");
        let greeting = |plugin: &[u8]| {
            let start = b"\x0a8.0.0\0\x01\0\0\0abcdefgh\0\xff\xf7\x2d\x02\0\xff\0\x15";
            packets(0, &[&[start, &[0; 10][..], b"ijklmnopqrst\0", plugin].concat()])
        };
        let column = |kind| {
            [&b"\x03def\0\0\0\x01a\0\x0c\x2d\0\x10\0\0\0"[..], &[kind, 0, 0, 3, 0, 0]].concat()
        };
        // An integer, a date with its time, a time, and JSON.
        let [a, b, c, d] = [3, 12, 11, 245].map(column);
        let result = |row| packets(1, &[&[4], &a, &b, &c, &d, end, row, end]);
        let text = result(b"\x017\xfb\x0801:02:03\x02{}");
        let binary = result(
            b"\0\0\x07\0\0\0\x0b\xe8\x07\x01\x02\x03\x04\x05\x06\0\0\0\x08\0\x01\0\0\0\x02\x03\x04\x02{}",
        );
        let prepared = packets(1, &[b"\0\x01\0\0\0\0\0\x01\0\0\0\0", &a, end]);
        let switch = packets(2, &[b"\xfemysql_native_password\0abcdefghijklmnopqrst\0"]);
        let fast = packets(2, &[b"\x01\x03", ok]);
        let native = greeting(b"mysql_native_password\0");
        vec![
            join(&[&greeting(b"caching_sha2_password\0"), &fast, &text, &prepared, &binary]),
            join(&[
                native,
                switch,
                packets(4, &[ok]),
                packets(1, &[ok]),
                prepared,
                packets(1, &[ok]),
            ]),
        ]
    },
};
