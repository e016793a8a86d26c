//! The checks `schema` and `openapi`.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{World, outcomes};
use serde_json::Value;

const API: &str = "
openapi: 3.0.3
paths:
  /products/{id}:
    get:
      operationId: getProduct
      responses:
        200:
          content:
            application/json:
              schema: { $ref: schemas/product.json }
";

fn test(url: &str, check: &str) -> String {
    format!(
        "
target: {url}
workflows:
  w:
    load: {{ vus: 1, iterations: 4 }}
    steps:
      - get: /products/${{vu.iteration}}
        check: {check}
thresholds: [ checks == 100% ]
"
    )
}

#[test]
fn a_failed_check_names_the_wrong_path() {
    let world = World::new();
    let server = MockServer::http(|request| {
        let price = if request.target == "/products/2" { "\"9\"" } else { "9" };
        Response::ok().body(format!(r#"{{"offers": [{{"price": 1}}, {{"price": {price}}}]}}"#))
    });
    world.write("api/openapi.yaml", API);
    world.write(
        "api/schemas/product.json",
        r#"{"properties": {"offers": {"items": {"$ref": "offer.yaml"}}}}"#,
    );
    world.write("api/schemas/offer.yaml", "properties: { price: { type: number } }");

    for check in [
        "{ schema: api/schemas/product.json }",
        "{ schema: { properties: { offers: { items: { $ref: api/schemas/offer.yaml } } } } }",
        "{ schema: 'api/openapi.yaml#/paths/~1products~1%7Bid%7D/get/responses/200/content/application~1json/schema' }",
        "{ openapi: api/openapi.yaml }",
        "{ openapi: api/openapi.yaml, operation: getProduct }",
    ] {
        world.write("test.yaml", test(&server.url(), check));

        let run = world.run(["run", "test.yaml", "--out", "result.json"]);

        run.expect(99);
        let summary: Value = serde_json::from_str(&world.read("result.json")).unwrap();
        assert_eq!(
            outcomes(&summary),
            [("ok".to_owned(), 3), ("check_failed".to_owned(), 1)].into()
        );
        assert!(run.stdout.contains("$.offers[1].price: expected number, found string"), "{run}");
    }
}

#[test]
fn a_reference_never_causes_a_download() {
    let world = World::new();
    let server = MockServer::http(|_| Response::ok().body("{}"));
    let reference = format!("{}/product.json", server.url());
    world.write("openapi.yaml", API.replace("schemas/product.json", &format!("'{reference}'")));

    for check in [&format!("{{ schema: {{ $ref: '{reference}' }} }}"), "{ openapi: openapi.yaml }"]
    {
        world.write("test.yaml", test(&server.url(), check));

        world.run(["run", "test.yaml"]).refuses(104, &["never downloaded"]);
    }
    world.run(["import", "openapi.yaml", "-o", "api.yaml", "--strict"]).refuses(104, &[&reference]);

    assert_eq!(server.connection_count(), 0);
}
