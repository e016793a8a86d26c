//! Subscriptions, against GraphQL Yoga and `graphql-ws`.

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::Server;

#[needs("node", "npm:graphql-yoga")]
#[test]
fn each_event_over_sse_is_judged() {
    let world = World::new();
    let server = Server::start(&world, "yoga.cjs");
    let step = |name: &str, field: &str, events: &str| {
        format!(
            "- {{ name: {name}, post: /graphql, graphql: {{ query: 'subscription {{ {field} }}' }}, events: {{ {events} }} }}\n"
        )
    };
    let steps = [
        step("good", "price", "count: 3"),
        step("all", "price", ""),
        step("bad", "bad", "count: 3"),
        step("short", "short", "count: 2"),
        step("misspelled", "prize", ""),
        "- { name: query, post: /graphql, graphql: { query: '{ nothing }' } }".to_owned(),
    ];

    let run = server.run_steps("{ vus: 2, iterations: 2 }", &steps.concat());

    run.expect(
        99,
        &[
            "good ok 4",
            "all ok 4",
            "bad check_failed 4",
            "short reset 4",
            "misspelled check_failed 4",
            "query check_failed 4",
        ],
    );
    ["the feed is down", "Cannot query field \"prize\"", "Cannot query field \"nothing\""]
        .into_iter()
        .for_each(|words| run.says(words));
    server.has_logged(&[("subscribed price", 8), ("subscribed bad", 4), ("subscribed short", 4)]);
    assert_eq!(run.counts()["events"], 4 * (3 + 5 + 3 + 1 + 1));
}

#[needs("node", "npm:graphql-yoga")]
#[test]
fn each_result_over_websocket_is_judged() {
    let world = World::new();
    let server = Server::start(&world, "yoga.cjs");

    let run = server.run_steps("{ vus: 2, iterations: 1 }", r#"
- { name: good, graphql_ws: { url: /graphql, query: "subscription { price }", count: 3 }, check: 'json("$[*].data.price") == [1, 2, 3]' }
- { name: all, graphql_ws: { url: /graphql, query: "subscription { price }" }, check: 'json("$[*].data.price") == [1, 2, 3, 4, 5]' }
- { name: bad, graphql_ws: { url: /graphql, query: "subscription { bad }", count: 3 } }
- { name: short, graphql_ws: { url: /graphql, query: "subscription { short }", count: 2 } }
- { name: none, graphql_ws: { url: /graphql, query: "subscription { none }" } }
- { name: misspelled, graphql_ws: { url: /graphql, query: "subscription { prize }" } }
- { name: refused, graphql_ws: { url: /graphql, query: "subscription { price }", init: { token: bad } } }"#);

    run.expect(
        99,
        &[
            "good ok 2",
            "all ok 2",
            "bad check_failed 2",
            "short reset 2",
            "none check_failed 2",
            "misspelled check_failed 2",
            "refused reset 2",
        ],
    );
    ["the feed is down", "Cannot query field \"prize\"", "4403"]
        .into_iter()
        .for_each(|words| run.says(words));
    server.has_logged(&[("subscribed price", 4), ("subscribed bad", 2), ("refused", 2)]);
}
