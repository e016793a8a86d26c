use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// Returns the datacenters as `NAME=HOST,HOST NAME=HOST`, or the error.
fn read(values: &[&str]) -> String {
    let values: Vec<String> = values.iter().map(|&value| value.to_owned()).collect();
    let describe = |datacenter: &Datacenter| {
        let hosts: Vec<String> = datacenter.hosts.iter().map(Host::to_string).collect();
        format!("{}={}", datacenter.name, hosts.join(","))
    };
    match read_hosts(&values, "ssh") {
        Ok(datacenters) => datacenters.iter().map(describe).collect::<Vec<_>>().join(" "),
        Err(error) => error.to_string(),
    }
}

fn read_from_file(content: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    read(&[&format!("@{}", file.path().display())])
}

#[test]
fn a_datacenter_applies_to_the_rest_of_its_list() {
    assert_eq!(read(&["a, eu=b,c,us=d", "e", "eu=f"]), "ssh=a,e eu=b,c,f us=d");
}

#[test]
fn destinations_may_have_a_user_a_port_and_a_scheme() {
    let hosts = read(&["ssh://ann@a:22/,ann@corp.test@b,::1,[::2],ann@[::3]:2222"]);

    assert_eq!(hosts, "ssh=ann@a:22,ann@corp.test@b,::1,::2,ann@[::3]:2222");
}

#[test]
fn options_shell_code_and_empty_names_are_refused() {
    let options = ["-v", "-oUser=x", "eu=-v", "a@-v", "-v@a", "ssh://-v", "[-v]"];
    let code = ["a b", "a;b", "$(a)", "`a`@b", "a\nb", "a%h", "a/b"];
    let incomplete = ["", "a,", "eu=", "a:", "a:0", "a:65536", "a@", "a,@b"];

    for value in options.into_iter().chain(code).chain(incomplete) {
        assert!(read(&[value]).starts_with("invalid host"), "{value}");
    }
}

#[test]
fn a_host_cannot_be_listed_twice() {
    assert!(read(&["eu=a", "us=ssh://a"]).contains("a is listed twice"));
}

#[test]
fn files_from_windows_editors_are_read() {
    let text = "\u{feff}# Fleet\r\neu = a, b # new\r\n\r\nc\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();

    assert_eq!(read_from_file(text.as_bytes()), "eu=a,b ssh=c");
    assert_eq!(read_from_file(&utf16), "eu=a,b ssh=c");
}

#[test]
fn an_invalid_or_empty_file_is_refused() {
    assert!(read_from_file(b"a\n\nb c\n").contains(":3: invalid host `b c`"));
    assert!(read_from_file(b"# a\n").ends_with("has no hosts"));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2_000, ..Default::default() })]

    #[test]
    fn an_accepted_host_is_harmless_and_survives_printing(
        text in r"(ssh://)?(a|b|1|22|-|@|:|::1|\[|\]|[ -~]|.){1,6}"
    ) {
        if let Ok(host) = text.parse::<Host>() {
            for word in host.user.iter().chain([&host.name]) {
                prop_assert!(!word.starts_with('-'));
                prop_assert!(word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.+@:".contains(c)));
            }
            prop_assert_eq!(host.to_string().parse::<Host>().unwrap(), host);
        }
    }
}
