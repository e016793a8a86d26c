//! The messages with which a worker exchanges a join token for a certificate.

use hyperscale_certs::join::{JoinRequest, JoinResponse};

use crate::{Target, texts};

const REQUEST: &str = include_str!("../../../crates/cluster/certs/golden/join-1/request.json");
const RESPONSES: &str = include_str!("../../../crates/cluster/certs/golden/join-1/responses.jsonl");

pub(crate) const JOIN: Target = Target {
    name: "join",
    run: |input| read_request(input) || read_response(input),
    seeds: || texts(&Vec::from_iter(RESPONSES.lines().chain([REQUEST]))),
};

fn read_request(input: &[u8]) -> bool {
    let Ok(request) = serde_json::from_slice::<JoinRequest>(input) else { return false };

    let written = serde_json::to_vec(&request).unwrap();
    assert_eq!(serde_json::from_slice::<JoinRequest>(&written).unwrap(), request);
    assert!(request.token.id().to_string().bytes().all(|byte| byte.is_ascii_hexdigit()));
    true
}

fn read_response(input: &[u8]) -> bool {
    let Ok(response) = serde_json::from_slice::<JoinResponse>(input) else { return false };

    let written = serde_json::to_vec(&response).unwrap();
    assert_eq!(serde_json::from_slice::<JoinResponse>(&written).unwrap(), response);
    true
}
