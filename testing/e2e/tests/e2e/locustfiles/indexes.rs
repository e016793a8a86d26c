//! Packages from a private index, which only the client's machine is set up for.

use std::path::Path;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::SmallCluster;

use super::*;

const PASSWORD: &str = "s3cret-of-index";
/// The header for `ann` and that password.
const AUTHORIZATION: &str = "Basic YW5uOnMzY3JldC1vZi1pbmRleA==";
const WHEEL: &str = "shop_client-1.0-py3-none-any.whl";

/// Writes a package that needs another one on Windows, which the index lacks.
const BUILD_WHEEL: &str = r#"
import sys, zipfile
with zipfile.ZipFile(sys.argv[1], "w") as wheel:
    wheel.writestr("shop_client.py", "PATH = '/private'")
    info = "shop_client-1.0.dist-info/"
    wheel.writestr(info + "METADATA", "Metadata-Version: 2.1\nName: shop-client\nVersion: 1.0\n"
        "Requires-Dist: shop-client-for-windows; sys_platform == 'win32'\n")
    wheel.writestr(info + "WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
    wheel.writestr(info + "RECORD", "")
"#;

fn private_index(world: &World) -> MockServer {
    Process::start(world.of("python3").args(["-c", BUILD_WHEEL, WHEEL])).end(WITHIN).expect(0);
    let wheel = std::fs::read(world.path(WHEEL)).unwrap();

    MockServer::http(move |request| {
        if request.header("authorization") != Some(AUTHORIZATION) {
            return Response::status("401 Unauthorized").header("www-authenticate", "Basic");
        }
        match request.target.as_str() {
            "/simple/shop-client/" => Response::ok()
                .header("content-type", "text/html")
                .body(format!("<a href='/{WHEEL}'>{WHEEL}</a>")),
            path if path.ends_with(WHEEL) && request.method == "GET" => {
                Response::ok().body(wheel.clone())
            }
            _ => Response::status("404 Not Found"),
        }
    })
}

fn files_with(directory: &Path, text: &str) -> String {
    let found = std::process::Command::new("grep").arg("-rlF").arg(text).arg(directory).output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

/// Submits a test that imports the private package. `configure` sets up the client for an index.
fn submit_with(configure: impl Fn(&World, &str, &mut std::process::Command)) -> Ended {
    let world = World::new().with_python();
    let cache = world.path("cache");
    let world = world.with_variable("XDG_CACHE_HOME", cache);
    let (target, index) = (Recorder::start(), private_index(&world));
    let cluster = SmallCluster::start(&world, 1);
    write(&world, &task("import shop_client; self.client.get(shop_client.PATH)"));
    world.write("test/requirements.txt", "shop-client\n");

    let mut command = world.command();
    command.args(["submit", "test/locustfile.py", "-n", "1", "-H", &target.url, "--watch"]);
    configure(&world, &index.address().to_string(), command.args(["--gate", &cluster.control.api]));
    let ended = Process::start(&mut command).end(10 * WITHIN);

    assert_eq!(target.count("/private"), usize::from(ended.status.code() == Some(0)), "{ended}");
    let logs = cluster.workers[0].stderr.text() + &cluster.control.process.stderr.text();
    assert!(!format!("{ended}{logs}").contains("s3cret"), "{ended}{logs}");
    for directory in ["data", "cache"] {
        assert_eq!(files_with(&world.path(directory), "s3cret"), "");
    }
    ended
}

#[needs("locust", "uv")]
#[test]
fn an_index_in_pip_conf_reaches_the_workers_but_its_password_is_stored_nowhere() {
    let ended = submit_with(|world, index, client| {
        let settings =
            format!("[global]\nextra-index-url = http://ann:{PASSWORD}@{index}/simple\n");
        client.env("PIP_CONFIG_FILE", world.write("pip.conf", settings));
    });

    ended.expect(0);
}

#[needs("locust", "uv")]
#[test]
fn a_named_index_of_uv_gets_its_credentials_from_variables() {
    let ended = submit_with(|world, index, client| {
        let settings = format!("[[index]]\nname = 'our-shop'\nurl = 'http://{index}/simple'\n");
        client.env("UV_CONFIG_FILE", world.write("client-uv.toml", settings));
        client.env("UV_INDEX_OUR_SHOP_USERNAME", "ann").env("UV_INDEX_OUR_SHOP_PASSWORD", PASSWORD);
    });

    ended.expect(0);
}

#[needs("locust", "uv")]
#[test]
fn a_package_url_with_a_password_is_installed_and_not_stored() {
    let ended = submit_with(|world, index, _| {
        let line = format!("shop-client @ http://ann:{PASSWORD}@{index}/{WHEEL}\n");
        world.write("test/requirements.txt", line);
    });

    ended.expect(0);
}

#[needs("locust", "uv")]
#[test]
fn a_wrong_password_is_not_shown() {
    let ended = submit_with(|_, index, client| {
        client.env("PIP_EXTRA_INDEX_URL", format!("http://ann:s3cret-but-wrong@{index}/simple"));
    });

    ended.refuses(104, &["401"]);
}
