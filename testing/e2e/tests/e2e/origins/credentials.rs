//! The cases of credentials that the generated tests lack: errors, URL lists, and scripts.

use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::{header_values, once, run, site};

const DEFAULT_AUTH: &str =
    "secrets: { token: { env: TOKEN } }\ndefaults: { auth: { bearer: '${secrets.token}' } }\n";
const KEY: &str = "defaults.send_credentials_to";

fn world_with_token() -> World {
    World::new().with_variable("TOKEN", "made-up-token")
}

#[test]
fn a_refused_request_names_the_key_that_allows_its_credentials() {
    let world = world_with_token();
    let (api, files) = (site(), site());
    let private = format!("{}/private", files.url());

    for step in [
        format!("{{ get: '{private}' }}"),
        format!("{{ get: '/redirect?{private}' }}"),
        format!("{{ websocket: {{ connect: '{}' }} }}", private.replace("http", "ws")),
    ] {
        let steps = once(&format!("{{ get: /private }}, {step}"));
        world.write("test.yaml", format!("target: {}\n{DEFAULT_AUTH}{steps}", api.url()));

        let refused = run(&world, "test.yaml");
        run(&world, &format!("test.yaml --set {KEY}={}", files.url()));

        assert!(refused.stdout.contains(KEY), "{refused}");
    }
    let token = Some("Bearer made-up-token".to_owned());
    assert_eq!(header_values(&files, "authorization"), vec![[None, token]; 3].concat());
}

#[test]
fn a_test_without_a_target_must_say_which_of_its_origins_gets_the_credentials() {
    let world = world_with_token();
    let (api, cdn) = (site(), site());
    let get = |url: String| format!("{{ get: '{url}/' }}");
    world.write("one.yaml", DEFAULT_AUTH.to_owned() + &once(&get(api.url())));
    world.write(
        "two.yaml",
        DEFAULT_AUTH.to_owned() + &once(&[get(api.url()), get(cdn.url())].join(", ")),
    );

    run(&world, "one.yaml").expect(0);
    run(&world, "two.yaml").refuses(104, &[KEY]);
    run(&world, &format!("two.yaml --set {KEY}={}", api.url())).expect(0);

    assert_eq!(
        header_values(&api, "authorization"),
        vec![Some("Bearer made-up-token".to_owned()); 2]
    );
    assert_eq!(header_values(&cdn, "authorization"), [None]);
}

#[test]
fn the_resources_of_a_redirected_page_get_none_of_the_steps_credentials() {
    let world = world_with_token();
    let (shop, login) = (site(), site());
    let step = format!(
        "{{ get: '/redirect?{}/page?/logo', resources: true, auth: {{ bearer: '${{secrets.token}}' }} }}",
        login.url()
    );
    world.write("test.yaml", format!("target: {}\n{DEFAULT_AUTH}{}", shop.url(), once(&step)));

    run(&world, "test.yaml").expect(0);

    assert_eq!(header_values(&login, "authorization"), [None, None]);
}

#[test]
fn the_headers_of_a_url_do_not_follow_a_redirect_to_another_origin() {
    let world = World::new();
    let (api, other) = (site(), site());

    run(
        &world,
        &format!("{}/redirect?{}/ -n 1 -H x-anything:abc -H accept:a/b", api.url(), other.url()),
    )
    .expect(0);

    assert_eq!(header_values(&api, "x-anything"), [Some("abc".to_owned())]);
    assert_eq!(header_values(&other, "x-anything"), [None]);
    assert_eq!(header_values(&other, "accept"), [Some("a/b".to_owned())]);
}

#[test]
fn a_list_of_urls_sends_credentials_to_one_origin() {
    let world = World::new();
    let (api, cdn) = (site(), site());
    world.write("api.txt", format!("{0}/a\n{0}/b\n{1}/c\n", api.url(), cdn.url()));
    world.write("assets.txt", format!("{0}/a\n{1}/b\n{1}/c\n", api.url(), cdn.url()));

    run(&world, "api.txt -n 3 -H authorization:abc").expect(0);
    run(&world, "api.txt -n 3 --auth ann:secret-word").expect(0);
    run(&world, "assets.txt -n 3 -H authorization:abc").refuses(104, &[KEY]);
    run(&world, &format!("assets.txt -n 3 -H authorization:abc --set {KEY}={}", api.url()))
        .expect(0);

    assert_eq!(header_values(&api, "authorization").iter().flatten().count(), 5);
    assert_eq!(header_values(&cdn, "authorization"), [None, None, None, None]);
}

#[test]
fn the_credentials_of_a_script_follow_only_redirects_within_their_origin() {
    let world = world_with_token();
    let (api, other) = (site(), site());
    let url = format!("{}/redirect?/redirect?{}/", api.url(), other.url());
    world.write(
        "test.js",
        format!(
            "import http from 'k6/http';
             export default () => {{ http.get('{url}', {{ headers: {{ 'X-Anything': __ENV.TOKEN, 'X-Api-Key': 'a', 'X-Team': 'b' }} }}); }};"
        ),
    );

    run(&world, "test.js").expect(0);

    assert_eq!(header_values(&api, "x-anything").iter().flatten().count(), 2);
    assert_eq!(header_values(&other, "x-anything"), [None]);
    assert_eq!(header_values(&other, "x-api-key"), [None]);
    assert_eq!(header_values(&other, "x-team"), [Some("b".to_owned())]);
}

#[needs("locust")]
#[test]
fn the_credentials_of_a_locustfile_follow_only_redirects_within_their_origin() {
    for class in ["HttpUser", "FastHttpUser"] {
        let world = World::new().with_python();
        let (api, other) = (site(), site());
        let code = format!(
            "import os
from locust import *
class Shopper({class}):
    host = '{}'
    @task
    def buy(self):
        headers = {{'X-Anything': os.environ['SHOP'], 'X-Api-Key': 'a', 'X-Team': 'b'}}
        self.client.get('/redirect?/redirect?{}/', headers=headers)
",
            api.url(),
            other.url()
        );
        world.write("locustfile.py", code);

        run(&world, "locustfile.py --smoke -e SHOP=made-up-value").expect(0);

        assert_eq!(header_values(&api, "x-anything").iter().flatten().count(), 2, "{class}");
        assert_eq!(header_values(&other, "x-anything"), [None], "{class}");
        assert_eq!(header_values(&other, "x-api-key"), [None], "{class}");
        assert_eq!(header_values(&other, "x-team"), [Some("b".to_owned())], "{class}");
    }
}

#[test]
fn an_imported_test_keeps_the_credentials_of_each_origin() {
    let world = World::new();
    let (api, files) = (site(), site());
    let curl =
        |url: String| format!("curl {url}/private -H 'Authorization: Bearer made-up-token'\n");
    world.write("calls.sh", [api.url(), api.url(), files.url()].map(curl).concat());

    world.run(["import", "calls.sh", "-o", "test.yaml"]).expect(0);
    run(&world, "test.yaml").expect(0);

    assert_eq!(header_values(&files, "authorization"), [Some("Bearer made-up-token".to_owned())]);
}

#[test]
fn an_imported_list_of_urls_keeps_its_tokens_with_the_secrets() {
    let world = World::new();
    let api = site();
    world.write("urls.txt", format!("{}/a?key=made-up-key\n", api.url()));

    world.run(["import", "urls.txt", "-o", "test.yaml"]).expect(0);
    run(&world, "test.yaml").expect(0);

    assert!(!world.read("test.yaml").contains("made-up-key") && !world.path("test.files").exists());
    assert_eq!(world.read("test.secrets/.gitignore"), "*\n");
    assert_eq!(super::targets_of(&api), ["/a?key=made-up-key"]);
}
