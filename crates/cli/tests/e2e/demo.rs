//! `hyperscale demo`, and the shop that it tests.

use hyperscale_testkit::{World, http, outcomes, read_json, sums_up};
use serde_json::{Value, json};

/// Checks that each customer went through all steps, and returns the number of requests.
#[track_caller]
fn whole_journeys(summary: &Value) -> u64 {
    let customers = summary["totals"]["iterations"].as_u64().unwrap();
    assert!(customers >= 50, "{summary:#}");
    assert_eq!(outcomes(summary), [("ok".to_owned(), 4 * customers)].into());
    for check in summary["checks"].as_array().unwrap() {
        assert_eq!((&check["passed"], &check["failed"]), (&customers.into(), &0.into()), "{check}");
    }
    assert_eq!(summary["checks"].as_array().unwrap().len(), 5, "{summary:#}");
    assert_eq!(summary["thresholds"].as_array().unwrap().len(), 3, "{summary:#}");
    4 * customers
}

#[test]
fn a_demo_needs_nothing_and_leaves_a_report() {
    let world = World::new();

    let demo = world.run(["demo", "--duration", "2s", "--out", "json=summary.json"]);

    demo.expect(0);
    assert!(demo.stdout.contains("PASSED"), "{demo}");
    assert!(!demo.stderr.contains("warning"), "{demo}");
    let notes = demo.stderr.matches("not optimized for heavy load").count();
    assert_eq!(notes, usize::from(cfg!(debug_assertions)), "{demo}");
    let requests = whole_journeys(&read_json(&world.path("summary.json")));
    assert!(requests <= 400, "{requests} requests in 2 s");
    assert!(demo.stderr.contains(&format!("the target counted {requests} requests")), "{demo}");
    assert!(demo.stdout.contains("hyperscale-demo.html"), "{demo}");
    let report = std::fs::read_to_string(world.path("hyperscale-demo.html")).unwrap();
    assert!(report.contains("customer/log in"));
}

#[test]
fn the_printed_file_passes_against_the_target_and_fails_with_a_wrong_token() {
    let world = World::new();
    let target = world.target();
    let printed = world.run(["demo", "--print"]);
    printed.expect(0);
    let test = printed.stdout.replace("127.0.0.1:8080", &target.address);

    let (ended, summary) = world.run_test(&world.write("shop.yaml", &test), &["-d", "2s"]);

    ended.expect(0);
    assert_eq!(whole_journeys(&summary), target.counted().requests);
    sums_up(&summary);

    let wrong = world.write("shop.yaml", test.replace("${token}", "x${token}"));
    let (ended, summary) = world.run_test(&wrong, &["-d", "1s"]);
    ended.expect(99);
    let outcomes = outcomes(&summary);
    assert_eq!(outcomes["http_4xx"], outcomes["ok"], "only logins succeed: {outcomes:?}");
}

#[test]
fn the_shop_refuses_bad_requests() {
    let world = World::new();
    let target = world.target();
    let post = |path: &str, token: &str, body: Value| {
        let bearer = format!("Bearer {token}");
        let headers = [("authorization", bearer.as_str())];
        let (status, body) = http(&target.address, "POST", path, &headers, &body.to_string());
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    let login = |user: &str, password: &str| {
        post("/shop/login", "", json!({ "user": user, "password": password }))
    };
    let order = |token: &str, product: u64, quantity: u64| {
        post("/shop/orders", token, json!({ "product": product, "quantity": quantity }))
    };
    let (_, session) = login("ann", "demo");
    let token = session["token"].as_str().unwrap();

    assert_eq!(order(token, 3, 2), (201, json!({ "user": "ann", "product": 3, "cents": 1_580 })));
    assert_eq!(order(&token.replace("ann", "bob"), 3, 2).0, 401);
    assert_eq!(order(token, 9, 2).0, 404);
    assert_eq!(order(token, 3, u64::MAX).0, 400);
    assert_eq!(post("/shop/orders", token, json!("no order")).0, 400);
    assert_eq!(login("ann", "wrong").0, 401);
    assert_eq!(login("a\r\nb", "demo").0, 400);
    for path in ["/shop/products", "/shop/products/1"] {
        assert_eq!(http(&target.address, "GET", path, &[], "").0, 401, "{path}");
    }
}
