//! Certificates and keys under `defaults.tls`.

use hyperscale_yaml::{CompileOptions, Compiled, compile, no_scripts};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/net/tests/data/formats");

/// Reads a test file, or joins several whose names are separated by `+`.
fn content(names: &str) -> Vec<u8> {
    names.split('+').flat_map(|name| std::fs::read(format!("{FILES}/{name}")).unwrap()).collect()
}

fn text(names: &str) -> String {
    String::from_utf8(content(names)).unwrap()
}

fn with_tls(settings: &str) -> Result<Compiled, String> {
    let test = format!(
        "
secrets:
  phrase: {{ env: PHRASE }}
  encrypted: {{ file: traditional.key }}
defaults:
  tls: {{ {settings} }}
workflows:
  main:
    load: once
    steps:
      - get: https://localhost/
"
    );
    let options = CompileOptions {
        protocols: hyperscale_protocols::ALL,
        name: "test.yaml",
        sets: &[],
        environment: &|name| (name == "PHRASE").then(|| "sésame".to_owned()),
        read_file: &|path, _| Ok(content(path)),
        read_script: &no_scripts,
    };
    compile(test.as_bytes(), &options).map_err(|errors| errors.to_string())
}

fn client_key(test: &Compiled) -> &str {
    &test.secrets.0[test.plan.net.tls.key_secret.as_ref().unwrap()]
}

#[test]
fn a_key_in_the_file_of_a_certificate_stays_out_of_the_plan() {
    let settings = "ca: ca.pem+client.key, cert: client.pem+client.key, key: client.key";

    let test = with_tls(settings).unwrap();

    assert!(!format!("{:?}", test.plan).contains("PRIVATE KEY"));
}

#[test]
fn der_files_give_a_plan_that_every_worker_can_run() {
    let test = with_tls("ca: bundle.p7b, cert: client.der, key: client-key.der").unwrap();

    assert_eq!(test.plan.net.tls.ca, Some(text("ca.pem+client.pem")));
    assert_eq!(test.plan.net.tls.cert, Some(text("client.pem")));
    assert_eq!(client_key(&test), text("client.key"));
}

#[test]
fn a_literal_password_stays_out_of_the_plan() {
    let test = with_tls("ca: ca.pem, cert: client.pem+client.key, password: hunter22").unwrap();

    assert!(!format!("{:?}", test.plan).contains("hunter22"));
}

#[test]
fn mistakes_in_certificates_are_explained() {
    let cases = [
        ("cert: client.key, key: client.pem", "`client.key`: it contains a private key, but no"),
        ("cert: client.pem, key: ca.pem", "`ca.pem`: it contains a certificate, but no"),
        ("certs: [{ hosts: a.test, cert: client.pem, key: pkcs1.key }]", "does not belong"),
        ("certs: [{ hosts: 'a.test:443', cert: client.pem+client.key }]", "without a port"),
        ("certs: [{ hosts: [], cert: client.pem+client.key }]", "`hosts` is empty"),
    ];

    for (settings, cause) in cases {
        let error = with_tls(settings).unwrap_err();

        assert!(error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn a_key_of_another_certificate_is_reported_with_its_line() {
    let error = with_tls("cert: client.pem, key: pkcs1.key").unwrap_err();

    assert!(error.contains("the key does not belong to this certificate"), "{error}");
    assert!(error.contains("test.yaml:6:"), "{error}");
}

#[test]
fn encrypted_files_are_decrypted_or_the_error_names_the_feature() {
    let cases = [
        "cert: rc2.p12",
        "cert: client.pem, key: aes.key",
        "cert: client.pem, key: '${secrets.encrypted}'",
    ];

    for files in cases {
        let result = with_tls(&format!("{files}, password: '${{secrets.phrase}}'"));

        if hyperscale_net::HAS_OPENSSL {
            assert_eq!(client_key(&result.unwrap()), text("client.key"), "{files}");
        } else {
            assert!(result.unwrap_err().contains("--features openssl"), "{files}");
        }
    }
}

#[test]
fn the_password_also_opens_a_trust_store() {
    let result = with_tls("ca: rc2.p12, password: '${secrets.phrase}'");

    if hyperscale_net::HAS_OPENSSL {
        assert!(result.unwrap().plan.net.tls.ca.unwrap().contains(&text("client.pem")));
    } else {
        assert!(result.unwrap_err().contains("--features openssl"));
    }
}

#[test]
fn a_host_gets_the_first_certificate_that_names_it() {
    let settings = "certs: [\
        { hosts: [Pay.shop.test, '::1'], cert: client.pem, key: sec1.key }, \
        { hosts: '*.shop.test', cert: client.pem+client.key }]";

    let Compiled { plan, secrets, .. } = with_tls(settings).unwrap();

    let tls = &plan.net.tls;
    let key_for = |host| {
        let name = tls.with_certificate(tls.certificate_index(host)).key_secret;
        name.map(|name| secrets.0[&name].clone())
    };
    assert_eq!(key_for("pay.shop.test"), Some(text("sec1.key")));
    assert_eq!(key_for("::1"), Some(text("sec1.key")));
    assert_eq!(key_for("www.shop.test"), Some(text("client.key")));
    assert_eq!(key_for("workshop.test"), None);
    assert_eq!(plan.net.secrets().filter(|name| plan.secrets.contains(name)).count(), 2);
}
