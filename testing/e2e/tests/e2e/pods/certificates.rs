//! Certificates that OpenSSL has made, in directories as Kubernetes mounts a Secret.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, until};

use super::Pod;

const NODE: &str = "DNS:node.hyperscale,URI:hyperscale://hyperscale/local/manager+worker";

fn run(world: &World, program: &str, words: &str) -> Ended {
    Process::start(world.of(program).args(words.split(' '))).end(WITHIN)
}

/// Makes `NAME.key`, and `NAME.crt` with the chain up to the root.
#[track_caller]
fn issue(world: &World, name: &str, issuer: Option<&str>, names: Option<&str>) {
    let key = match name {
        "pkcs1" => format!("genrsa -traditional -out {name}.key 2048"),
        "sec1" => format!("ecparam -name prime256v1 -genkey -out {name}.key"),
        _ => format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {name}.key"),
    };
    run(world, "openssl", &key).expect(0);
    let mut words = format!("req -x509 -days 1 -key {name}.key -out {name}.crt -subj /CN={name}");
    words.extend(issuer.map(|issuer| format!(" -CA {issuer}.crt -CAkey {issuer}.key")));
    let leaf = |names| format!(" -addext basicConstraints=CA:FALSE -addext subjectAltName={names}");
    words.extend(names.map(leaf));
    run(world, "openssl", &words).expect(0);
    if let Some(issuer) = issuer.filter(|issuer| *issuer != "root") {
        let read = |name| fs::read_to_string(world.path(&format!("{name}.crt"))).unwrap();
        world.write(&format!("{name}.crt"), read(name) + &read(issuer));
    }
}

/// Replaces all files of `secret` in one step, through `..data`.
fn mount(world: &World, certificate: &str, key: &str) {
    let (secret, version) = (world.path("secret"), format!("..{certificate}-{key}"));
    fs::create_dir_all(secret.join(&version)).unwrap();
    let (certificate, key) = (format!("{certificate}.crt"), format!("{key}.key"));
    world.write("shared", "07".repeat(32));
    let tls = [("ca.crt", "root.crt"), ("tls.crt", &certificate), ("tls.key", &key)];
    for (name, from) in tls.into_iter().chain([("gossip.key", "shared"), ("cluster.key", "shared")])
    {
        let file = secret.join(&version).join(name);
        fs::copy(world.path(from), &file).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o440)).unwrap();
        if !secret.join(name).is_symlink() {
            symlink(format!("..data/{name}"), secret.join(name)).unwrap();
        }
    }
    symlink(version, secret.join("..data_tmp")).unwrap();
    fs::rename(secret.join("..data_tmp"), secret.join("..data")).unwrap();
}

/// The subject of a server's certificate.
fn server_subject(world: &World, address: &str) -> String {
    let ended = run(world, "openssl", &format!("s_client -connect {address}"));
    let subject = ended.stdout.lines().find_map(|line| line.strip_prefix("subject="));
    subject.unwrap_or_else(|| panic!("{ended}")).replace(' ', "")
}

#[needs("openssl")]
#[test]
fn certificates_of_a_secret_are_reloaded_unless_they_are_bad() {
    let world = World::new();
    issue(&world, "root", None, None);
    issue(&world, "intermediate", Some("root"), None);
    issue(&world, "pkcs1", Some("intermediate"), Some(NODE));
    issue(&world, "sec1", Some("root"), Some(NODE));
    mount(&world, "pkcs1", "pkcs1");
    let start = |words: &str| {
        let always = ["--certs", "secret", "--health", "127.0.0.1:0", "--log", "info"];
        Pod::new(world.start(words.split(' ').chain(always)))
    };
    let manager = start("manager --listen 127.0.0.1:0");
    let address = manager.process.announced("listening for nodes on ");
    let join = format!("worker --cores 1 --join {address}");
    let first = start(&join);
    first.until_ready();
    let log = &manager.process.stderr;

    mount(&world, "sec1", "pkcs1");
    log.wait_for("invalid certificate ignored", &manager.process.stdout);
    assert_eq!(server_subject(&world, &address), "CN=pkcs1");
    mount(&world, "sec1", "sec1");
    log.wait_for("certificate reloaded", &manager.process.stdout);

    assert_eq!(server_subject(&world, &address), "CN=sec1");
    start(&join).until_ready();
    assert_eq!(log.text().matches("invalid certificate ignored").count(), 1);
    assert!(!first.process.stderr.text().contains("link down"), "a renewal has cut a link");
}

#[needs("openssl", "curl")]
#[test]
fn the_api_serves_tls_with_a_certificate_that_is_reloaded() {
    let world = World::new();
    issue(&world, "root", None, None);
    issue(&world, "first", Some("root"), Some("IP:127.0.0.1"));
    issue(&world, "second", Some("root"), Some("IP:127.0.0.1"));
    let words = "serve --cores 1 --api 127.0.0.1:0 --api-certs secret --token ann:run:ann-secret";
    world.run(words.split(' ')).refuses(113, &["secret/tls.crt"]);
    mount(&world, "first", "first");
    let node = world.start(words.split(' '));
    let address = node.announced("API on https://").replace("/api/v1", "");
    let curl = |words: String| run(&world, "curl", &format!("-sSi --cacert root.crt {words}"));
    let jobs = |words: String| world.run(["jobs", "--gate"].into_iter().chain(words.split(' ')));

    let live = curl(format!("--tls-max 1.2 https://{address}/livez"));
    assert!(live.stdout.starts_with("HTTP/1.1 200") && live.stdout.ends_with("live"), "{live}");
    let trusted = format!("https://{address} --gate-ca root.crt");
    jobs(format!("{trusted} --api-token ann-secret")).expect(0);
    jobs(trusted.clone()).refuses(112, &["HYPERSCALE_TOKEN"]);
    jobs(format!("https://{address}")).refuses(112, &["unknown authority", "--gate-ca"]);
    jobs(address.clone()).refuses(112, &["https://"]);
    jobs(format!("https://{address} --gate-ca root.key"))
        .refuses(104, &["root.key", "no certificate"]);

    mount(&world, "second", "second");

    until("the second certificate", WITHIN, || {
        (server_subject(&world, &address) == "CN=second").then_some(())
    });
    jobs(format!("{trusted} --api-token ann-secret")).expect(0);
}
