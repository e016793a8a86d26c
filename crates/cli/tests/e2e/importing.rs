//! `hyperscale import`. The comparisons with the original tools are in `testing/e2e`.

use hyperscale_testkit::{Receiver, World};
use serde_json::json;

#[test]
fn an_imported_curl_command_sends_its_request() {
    let world = World::new();
    let target = Receiver::start();
    let url = format!("http://{}/orders", target.address);
    world.write("order.sh", format!("curl {url} -H 'x-team: shop' -d product=3"));

    let ended = world.run(["import", "order.sh", "-o", "order.yaml", "--verify"]);

    ended.expect(0);
    let requests = target.received();
    assert_eq!(requests.len(), 1, "{requests:?}");
    assert_eq!(requests[0].line, "POST /orders");
    assert_eq!(requests[0].headers["x-team"], "shop");
    assert_eq!(requests[0].body, b"product=3");
}

#[test]
fn verify_sends_no_placeholder() {
    let world = World::new();
    let target = world.target();
    let item =
        json!({ "name": "a", "request": { "method": "GET", "url": target.url("/?key={{key}}") } });
    let info =
        json!({ "schema": "https://schema.getpostman.com/json/collection/v2.1.0/collection.json" });
    world.write("a.json", json!({ "info": info, "item": [item] }).to_string());

    let ended = world.run(["import", "a.json", "-o", "a.yaml", "--verify"]);

    ended.refuses(104, &["CHANGE-ME", "a.yaml --debug"]);
    assert_eq!(target.counted().requests, 0);
}
