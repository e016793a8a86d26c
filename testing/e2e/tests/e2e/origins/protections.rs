//! Settings that protect someone: block lists, proxies, and rates.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::World;

use super::{header_values, once, run, site, targets_of};

#[test]
fn an_invalid_block_list_is_refused_before_any_load() {
    let world = World::new();
    let blocked = site();

    for (options, words) in [
        ("blacklistIPs: '127.0.0.0/8'", "`blacklistIPs` is invalid"),
        ("blacklistIP: ['127.0.0.0/8']", "did you mean `blacklistIPs`"),
        ("blockHostnames: 'localhost'", "`blockHostnames` is invalid"),
        ("hosts: ['shop.test']", "`hosts` is invalid: expected an object"),
        ("rps: 'few'", "`rps` is invalid"),
    ] {
        let code = format!(
            "import http from 'k6/http';
             export const options = {{ {options} }};
             export default () => {{ http.get('{}'); }};",
            blocked.url()
        );
        world.write("test.js", code);

        run(&world, "test.js").refuses(104, &[words]);
    }
    assert_eq!(blocked.connection_count(), 0);
}

#[test]
fn urls_and_test_files_use_the_proxy_of_the_environment() {
    let proxy = MockServer::http(|_| Response::ok());
    let direct = site();
    let world = World::new()
        .with_variable("HTTP_PROXY", format!("http://ann:made-up-word@{}", proxy.address()))
        .with_variable("NO_PROXY", "inside.test");
    let port = direct.address().port();
    let steps = format!(
        "{{ get: 'http://shop.test/b' }}, {{ get: 'http://inside.test:{port}/c' }}, {{ get: '{}/d' }}",
        direct.url()
    );
    let resolve = "defaults: { net: { resolve: { inside.test: 127.0.0.1 } } }\n";
    world.write("test.yaml", once(&steps) + resolve);

    run(&world, "http://shop.test/a -n 1").expect(0);
    let ended = run(&world, "test.yaml --out json=result.json");

    ended.expect(0);
    assert_eq!(targets_of(&proxy), ["http://shop.test/a", "http://shop.test/b"]);
    assert_eq!(header_values(&proxy, "proxy-authorization").iter().flatten().count(), 2);
    assert_eq!(targets_of(&direct), ["/c", "/d"]);
    assert!(!(ended.to_string() + &world.read("result.json")).contains("made-up-word"));
}
