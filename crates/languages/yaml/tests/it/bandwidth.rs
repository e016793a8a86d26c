//! The keys `bandwidth` and `no_proxy`.

use std::num::NonZeroU64;
use std::time::Duration;

use hyperscale_plan::Bandwidth;
use hyperscale_yaml::{Compiled, script_bandwidth_warnings};

use crate::sharing::compiled;

const TEST: &str = "
target: http://127.0.0.1
defaults:
  net: { bandwidth: 8Mbps }
workflows:
  home:
    load: once
    steps: [ { get: /file } ]
  mobile:
    load: once
    bandwidth: { upload: 10KB/s }
    steps: [ { get: /file } ]
  office:
    load: once
    bandwidth: unlimited
    steps: [ { get: /file } ]
";

fn test_with(sets: &[(&str, &str)]) -> Result<Compiled, String> {
    compiled(&[("t.yaml", TEST)], sets)
}

#[test]
fn a_workflow_overrides_the_bandwidth_of_the_test() {
    let plan = test_with(&[]).unwrap().plan;

    let limits = plan.net.bandwidth.as_ref().unwrap();
    let download = NonZeroU64::new(1_000_000);
    let upload = NonZeroU64::new(10_000);
    assert_eq!(limits.of_workflow("home"), Some(Bandwidth { download, upload: download }));
    assert_eq!(limits.of_workflow("mobile"), Some(Bandwidth { download, upload }));
    assert_eq!(limits.of_workflow("office"), None);
}

#[test]
fn only_a_timeout_that_the_user_did_not_write_is_extended() {
    for (set, seconds) in [
        (("workflows.home.steps.0.timeout", "3s"), Some(10)),
        (("workflows.home.steps.0.timeout", "10s"), None),
        (("defaults.timeout", "3s"), None),
    ] {
        let limits = test_with(&[set]).unwrap().plan.net.bandwidth.unwrap();

        assert_eq!(limits.implied_timeout, seconds.map(Duration::from_secs), "{set:?}");
    }
}

#[test]
fn invalid_network_settings_get_the_line_to_write() {
    for (path, value, line) in [
        ("defaults.net.bandwidth", "500", "`bandwidth: 500kbps`"),
        ("defaults.net.bandwidth", "{ download: 2Mb/s }", "`download: 2Mbps`"),
        ("defaults.bandwidth", "1Mbps", "net: { bandwidth: 1.5Mbps }"),
        ("defaults.http.connections", "pool", "`connections: per-vu`"),
        ("defaults.http.version", "3", "`version: auto`"),
        ("defaults.net.no_proxy", "http://shop.test", "`no_proxy: [ example.com"),
    ] {
        let errors = test_with(&[(path, value)]).unwrap_err();

        assert!(errors.contains(line), "{errors}");
    }
}

#[test]
fn a_protocol_that_bypasses_the_limit_is_named_if_its_workflow_has_one() {
    let step = "{ udp: { to: '127.0.0.1:9', send: ping } }";
    for (path, expected) in [("workflows.home.steps.0", true), ("workflows.office.steps.0", false)]
    {
        let warnings = test_with(&[(path, step)]).unwrap().warnings;

        let is_named =
            warnings.iter().any(|warning| warning.message.contains("not apply to `udp`"));
        assert_eq!(is_named, expected, "{warnings:?}");
    }
}

#[test]
fn a_module_that_bypasses_the_limit_is_named() {
    let bundle =
        br#"{"modules":{"a.js":{"imports":{"a":"k6/http","b":"k6/net/grpc","c":"lib/udp"}}}}"#;

    let warnings = Vec::from_iter(script_bandwidth_warnings(bundle));

    assert_eq!(
        warnings,
        ["the bandwidth limit does not apply to `grpc`, because VUs share its connections"]
    );
}
