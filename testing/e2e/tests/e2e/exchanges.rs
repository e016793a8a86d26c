//! Generated exchanges run through curl, a step, and a script against one server. With curl as the
//! reference, what the server received and what the clients read must agree, apart from
//! [`INTENDED`].
//!
//! `HYPERSCALE_CASES=5000` runs more cases, and `HYPERSCALE_SEED` selects others.

mod cases;
mod clients;
mod server;
mod values;

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;
use percent_encoding::percent_decode;

use cases::{Case, Via};
use clients::Client;
use server::{RecordedRequest, Server};

/// Headers in which clients differ on purpose, each with the reason.
const INTENDED: [(&str, &str); 6] = [
    ("user-agent", "each client names itself"),
    ("accept", "scripts send none, as in k6"),
    ("accept-encoding", "scripts send none, as in k6; the order of the codings is free"),
    ("referer", "scripts send one after a redirect, as in k6"),
    ("proxy-connection", "only curl sends this header, which no standard has"),
    ("content-length", "the bodies are compared; forms can be encoded in several ways"),
];
const BATCH: u64 = 100;

/// Bytes as text, with `%XX` decoded, and in forms also `+`.
fn decoded(bytes: &[u8], is_form: bool) -> String {
    let bytes: Vec<u8> =
        bytes.iter().map(|&b| if is_form && b == b'+' { b' ' } else { b }).collect();
    percent_decode(&bytes).collect::<Vec<u8>>().escape_ascii().to_string()
}

fn pairs(form: &[u8]) -> Vec<Vec<String>> {
    let pair = |pair: &[u8]| pair.split(|&b| b == b'=').map(|part| decoded(part, true)).collect();
    form.split(|&b| b == b'&').map(pair).collect()
}

/// Normalizes a request by removing what may differ between clients.
fn normalized(request: &RecordedRequest) -> String {
    let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
    let path: Vec<String> = path.split('/').map(|part| decoded(part.as_bytes(), false)).collect();
    let is_compared = |name: &str| {
        // After a redirect that drops the body, curl still sends its type.
        INTENDED.iter().all(|(other, _)| name != *other)
            && (name, &*request.method) != ("content-type", "GET")
    };
    let mut headers: Vec<(&str, String)> = Vec::new();
    for (name, value) in request.headers.iter().filter(|(name, _)| is_compared(name)) {
        let value = value.escape_ascii().to_string();
        match headers.iter_mut().find(|(known, _)| known == name) {
            // A script can only list the values of a name in one line, which means the same.
            Some((name, all)) if *name != "cookie" => *all = format!("{all}, {value}"),
            _ => headers.push((name, value)),
        }
    }
    for (_, value) in headers.iter_mut().filter(|(name, _)| *name == "cookie") {
        // Among cookies of one name the longer path comes first; curl has its own order of names.
        let mut cookies: Vec<&str> = value.split("; ").collect();
        cookies.sort_by_key(|cookie| cookie.split('=').next());
        *value = cookies.join("; ");
    }
    headers.sort();
    let body = match request.header("content-type").is_some_and(|kind| kind.ends_with("urlencoded"))
    {
        true if !request.body.is_empty() => format!("{:?}", pairs(&request.body)),
        _ => request.body.escape_ascii().to_string(),
    };
    let RecordedRequest { via, method, .. } = request;
    format!("{via} {method} {path:?} {:?} {headers:?} {body}", pairs(query.as_bytes()))
}

/// The requests that the server received for a case, followed by what the client read.
fn transcript(case: &Case, log: &[RecordedRequest], read: Option<&clients::Read>) -> Vec<String> {
    let prefix = format!("/c{}/", case.number);
    let own = log.iter().filter(|request| request.target.contains(&prefix));
    // After a failure, a step ends its iteration.
    let own = own.filter(|request| read.is_some() || !request.target.ends_with("/after"));
    let mut transcript: Vec<String> = own.map(normalized).collect();
    // A request may be sent again if a connection closes under it.
    transcript.dedup();
    transcript.push(format!("{read:?}"));
    transcript
}

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

#[needs("curl")]
#[test]
fn steps_and_scripts_send_and_read_what_curl_does() {
    let (count, seed) = (number("HYPERSCALE_CASES", 3 * BATCH), number("HYPERSCALE_SEED", 31));
    let (mut differences, mut failures, mut requests) = (Vec::new(), 0, 0);

    for batch in 0..count.div_ceil(BATCH) {
        // A run that waits too long for a core is inconclusive.
        let world = World::quiet();
        let via = [Via::Nothing, Via::HttpProxy, Via::Socks][usize::try_from(batch % 3).unwrap()];
        let numbers = batch * BATCH..count.min((batch + 1) * BATCH);
        let cases: Vec<Case> = numbers.map(|number| Case::new(seed, number)).collect();
        let server = Server::start(cases::responder(cases.clone()));
        let mut transcripts = [Client::Curl, Client::Step, Client::Script].map(|client| {
            let (read, log) = client.run(&world, &server, via, &cases);
            requests += log.len();
            let transcript = |case: &Case| transcript(case, &log, read.get(&case.number));
            (client, cases.iter().map(transcript).collect::<Vec<_>>())
        });
        let ((_, expected), ours) = transcripts.split_first_mut().unwrap();
        for (at, case) in cases.iter().enumerate() {
            let has_failed = expected[at].last().unwrap() == "None";
            assert_eq!(has_failed, case.must_fail(), "curl: {case:?}\n{:#?}", expected[at]);
            failures += usize::from(has_failed);
            for (client, transcripts) in
                ours.iter().filter(|(_, transcripts)| transcripts[at] != expected[at])
            {
                let (ours, theirs) = (transcripts[at].join("\n"), expected[at].join("\n"));
                differences
                    .push(format!("{client:?} via {via:?}: {case:?}\n{ours}\ncurl:\n{theirs}\n"));
            }
        }
    }

    println!("{count} cases, {failures} of them broken by the server; {requests} requests");
    let shown = differences[..differences.len().min(4)].join("\n");
    assert!(differences.is_empty(), "{} differences with seed {seed}:\n{shown}", differences.len());
}
