//! The current page of a VU: its forms, and its URL in the `referer` header.

use super::*;

const FORM: &str = r#"<img src="/logo">
<form method="post" action="/save" enctype="multipart/form-data">
  <input type="hidden" name="token" value="t1">
  <input type="checkbox" name="tag" value="a"><input type="checkbox" name="tag" value="b">
  <input type="file" name="upload">
</form>"#;

/// A site with HTML under `/page` and `/snippet`. The header `x-next` makes `/go` and `/save`
/// redirect.
fn site() -> MockServer {
    MockServer::http(|request| {
        let html = Response::ok().header("content-type", "text/html");
        match (request.target.as_str(), request.header("x-next")) {
            ("/go" | "/save", Some(next)) => Response::status("302 Found").header("location", next),
            ("/broken", _) => Response::status("500 Internal Server Error"),
            ("/snippet", _) => html.body("<p>Preview</p>"),
            (target, _) if target.starts_with("/page") => html.body(FORM),
            _ => Response::ok().header("etag", "\"1\""),
        }
    })
}

fn run_on(site: &MockServer, text: &str) -> Observed {
    let mut world = World::new();
    world.url = site.url();
    world.run_with(compile_work(&world, text), |_| {})
}

/// The target of each request, and its `referer` with `SITE` for the server's own origin.
fn referers(site: &MockServer) -> Vec<String> {
    let describe = |request: &Arc<Request>| match request.header("referer") {
        Some(referer) => {
            format!("{} from {}", request.target, referer.replace(&site.url(), "SITE"))
        }
        None => request.target.clone(),
    };
    site.requests().iter().map(describe).collect()
}

#[test]
fn requests_name_the_current_page_of_their_iteration() {
    let site = site();
    let text = "
target: TARGET
defaults:
  http:
    referer: true
workflows:
  main:
    load: { vus: 1, iterations: 2 }
    steps:
      - get: /page?id=1
      - get: /api/${vu.id}
      - get: /go
        headers:
          x-next: /page2#top
      - get: /own
        headers:
          Referer: mine
      - get: /snippet
        page: false
      - group:
          name: widgets
          steps:
            - parallel:
                - get: /both
                - get: /both
      - get: /cached
        cache: revalidate
";

    run_on(&site, text);

    let iteration = [
        "/page?id=1",
        "/api/1 from SITE/page?id=1",
        "/go from SITE/page?id=1",
        "/page2 from SITE/page?id=1",
        "/own from mine",
        "/snippet from SITE/page2",
        "/both from SITE/page2",
        "/both from SITE/page2",
        "/cached from SITE/page2",
    ];
    assert_eq!(referers(&site), iteration.repeat(2));
    assert_eq!(site.requests().last().unwrap().header("if-none-match"), Some("\"1\""));
}

#[test]
fn a_redirect_to_another_origin_reduces_only_an_automatic_referer() {
    let other = site();
    let site = site();
    let text = "
target: TARGET
defaults:
  http:
    referer: true
  headers:
    x-next: OTHER/landing
workflows:
  main:
    load: once
    steps:
      - get: /page?id=1
      - get: /go
      - get: /go
        headers:
          referer: TARGET/mine
";

    run_on(&site, &text.replace("OTHER", &other.url()));

    let reduced = format!("/landing from {}/", site.url());
    let unchanged = format!("/landing from {}/mine", site.url());
    assert_eq!(referers(&other), [reduced, unchanged]);
}

#[test]
fn a_redirected_form_tells_another_origin_only_the_origin_of_its_page() {
    let other = site();
    let site = site();
    let text = "
target: TARGET
workflows:
  main:
    load: once
    steps:
      - get: /page?id=1
      - submit: form
        headers:
          x-next: OTHER/landing
";

    run_on(&site, &text.replace("OTHER", &other.url()));

    assert_eq!(referers(&other), [format!("/landing from {}/", site.url())]);
}

#[test]
fn background_requests_neither_replace_nor_clear_the_page() {
    let site = site();
    let text = "
target: TARGET
workflows:
  main:
    load: once
    steps:
      - get: /page
      - get: /broken
        page: false
        on_error: continue
      - submit: form
        page: false
        headers:
          x-next: /snippet
      - submit: form
";

    run_on(&site, text);

    let saved = "/save from SITE/page";
    assert_eq!(referers(&site), ["/page", "/broken", saved, "/snippet from SITE/page", saved]);
}

#[test]
fn a_form_takes_files_repeated_values_and_the_options_of_any_request() {
    let site = site();
    let text = r#"
target: TARGET
workflows:
  main:
    load: once
    steps:
      - get: /page
      - submit: form
        redirects: 0
        headers:
          x-next: /page2
        check: status == 302
        capture:
          next:
            header: location
      - submit:
          css: form
          add:
            extra: [ "${next}", "vu${vu.id}" ]
        multipart:
          tag: [ a, b ]
          upload:
            file: users.csv
        headers:
          x-next: ${next}
        resources: true
"#;

    let observed = run_on(&site, text);

    assert_eq!(observed.figures.outcomes()[Outcome::Ok], 4, "{:?}", errors(&observed));
    assert_eq!(referers(&site).last().unwrap(), "/logo from SITE/page2");

    let requests = site.requests();
    let body = requests[2].body_text();
    let fields =
        [("token", "t1"), ("tag", "a"), ("tag", "b"), ("extra", "/page2"), ("extra", "vu1")];
    for (name, value) in fields {
        assert!(body.contains(&format!("name=\"{name}\"\r\n\r\n{value}\r\n")), "{body}");
    }
    assert!(body.contains("filename=\"users.csv\"") && body.contains("name\nann\n"), "{body}");
}
