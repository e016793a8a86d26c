//! Responses that would make a library panic, overflow the stack, or compute for hours. They may
//! only fail a call.

#![cfg(all(feature = "amqp", feature = "kafka", feature = "sql"))]
#![expect(clippy::unwrap_used, reason = "a test may fail")]

use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::{Answer, Files, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::{HttpSettings, Protocols, Sessions};
use serde_json::{Value, json};
use tokio::task::LocalSet;

/// Runs a step against a server that sends all its bytes at once, and returns the body. `SERVER` in
/// the URL stands for its address.
async fn call(protocol: &str, mut keys: Value, sent: &[u8]) -> Result<String, Failure> {
    let sent = sent.to_vec();
    let server = MockServer::raw(move |mut stream| {
        std::io::Write::write_all(&mut stream, &sent)?;
        stream.shutdown(std::net::Shutdown::Write)?;
        discard_input(&stream)
    });
    let address = server.address().to_string();
    keys["url"] = keys["url"].as_str().unwrap().replace("SERVER", &address).into();
    let step =
        hyperscale_protocols::ALL.find(protocol).unwrap().prepare(&keys, &Files::new()).unwrap();
    let protocols = Protocols::of_client(
        &NetSettings::default(),
        &HttpSettings::default(),
        &Secrets::default(),
    );
    let (mut sessions, trace, mut kept) =
        (Sessions::default(), Trace::default(), KeptResponse::default());
    let mut answer = Answer::new(&trace, Keep::All(1 << 10), &mut kept, None);

    let call = protocols.call(&*step, &mut sessions, &mut answer);
    let outcome = LocalSet::new().run_until(call).await;

    assert!(server.connection_count() > 0, "the step did not reach the server");
    assert_eq!(outcome?, Outcome::Ok);
    Ok(String::from_utf8(kept.body).unwrap())
}

#[track_caller]
fn assert_broken(result: Result<String, Failure>, why: &str) {
    let Failure { outcome, message, .. } = result.unwrap_err();
    assert!(outcome == Outcome::Protocol && message.contains(why), "{outcome:?}: {message}");
}

/// Adds a 32-bit length prefix.
fn counted(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

#[tokio::test]
async fn amqp_tables_cannot_nest_without_a_limit() {
    let greet = async |depth: usize, kind: &[u8]| {
        let mut value = b"V".to_vec();
        for _ in 0..depth {
            // An entry of a table has a name, which is empty here.
            let name: &[u8] = if kind == b"F" { &[0] } else { &[] };
            value = [kind, &counted(&[name, &value].concat())].concat();
        }
        let properties = counted(&[&[0], &value[..]].concat());
        let start = [b"\0\x0a\0\x0a\0\x09", &properties[..], &[0; 8]].concat();
        let frame = [&[1, 0, 0], &counted(&start)[..], &[0xce]].concat();
        call("amqp", json!({ "url": "amqp://SERVER", "subscribe": "q" }), &frame).await
    };

    for kind in [b"A", b"F"] {
        assert_broken(greet(10_000, kind).await, "more than 32 levels");
        assert_eq!(greet(32, kind).await.unwrap_err().outcome, Outcome::Reset, "it was read");
    }
}

#[tokio::test]
async fn kafka_refuses_a_scram_challenge_that_is_cut_or_endless() {
    for (challenge, why) in
        [("r=a,s", "invalid SCRAM"), ("r=a,s=YQ==,i=4294967295", "more than 100000 iterations")]
    {
        let responses = [
            &b"\0\0\0\x01\0\0\0\0\0\x02\0\x11\0\0\0\x01\0\x24\0\0\0\0"[..], // The versions.
            b"\0\0\0\x02\0\0\0\0\0\0",
            &[b"\0\0\0\x03\0\0\xff\xff", &counted(challenge.as_bytes())[..]].concat(),
        ];
        let keys =
            json!({ "url": "kafka://a:b@SERVER", "sasl": "scram-sha-256", "subscribe": "t" });

        assert_broken(call("kafka", keys, &responses.map(counted).concat()).await, why);
    }
}

const MYSQL_OK: &[u8] = b"\0\0\0\x02\0\0\0";
const MYSQL_END: &[u8] = b"\xfe\0\0\x02\0";

/// A login, and the packets of each later response.
fn mysql(responses: &[&[&[u8]]]) -> Vec<u8> {
    let packet = |(number, body): (u8, &[u8])| {
        [&[u8::try_from(body.len()).unwrap(), 0, 0, number], body].concat()
    };
    let start = b"\x0a8.0.0\0\x01\0\0\0abcdefgh\0\xff\xf7\x2d\x02\0\xff\0\x15";
    let greeting = [start, &[0; 10][..], b"ijklmnopqrst\0mysql_native_password\0"].concat();
    let login = [(0, &greeting[..]), (2, MYSQL_OK)].into_iter();
    let later = responses.iter().flat_map(|packets| (1..).zip(packets.iter().copied()));
    login.chain(later).flat_map(packet).collect()
}

#[tokio::test]
async fn mysql_columns_of_internal_types_fail_a_prepared_query() {
    let select = async |kind: u8| {
        let column =
            [b"\x03def\0\0\0\x01a\0\x0c\x2d\0\x10\0\0\0", &[kind, 0, 0, 0, 0, 0][..]].concat();
        let sent = mysql(&[
            &[b"\0\x01\0\0\0\0\0\x01\0\0\0\0", &column, MYSQL_END],
            &[&[1], &column, MYSQL_END, &[0; 10], MYSQL_END],
        ]);
        call(
            "sql",
            json!({ "url": "mysql://a@SERVER", "query": "SELECT ?", "params": "[1]" }),
            &sent,
        )
        .await
    };

    assert_eq!(select(1).await.unwrap(), r#"{"rows":[{"a":0}],"count":1,"last_id":null}"#);
    for kind in [17, 18, 19, 20, 243] {
        assert_broken(select(kind).await, "unsupported type");
    }
}

#[tokio::test]
async fn counts_of_rows_do_not_overflow() {
    let most = format!("\"count\":{}", u64::MAX);
    // The flag 8 announces another result.
    let changed = [b"\0\xfe", &[0xff; 8][..], b"\0\x0a\0\0\0"].concat();
    let of_mysql = mysql(&[&[&changed, &changed, MYSQL_OK]]);
    let complete = format!("C\0\0\0\x20UPDATE {}\0", u64::MAX);
    let of_postgres = format!("Z\0\0\0\x05I{complete}{complete}Z\0\0\0\x05I").into_bytes();

    for (url, sent) in
        [("mysql://a@SERVER", of_mysql), ("postgres://a@SERVER?sslmode=disable", of_postgres)]
    {
        let body = call("sql", json!({ "url": url, "query": "UPDATE t" }), &sent).await.unwrap();

        assert!(body.contains(&most), "{url}: {body}");
    }
}
