//! The Helm chart and the command of its hook, without a cluster.

use std::path::Path;
use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN};
use serde_json::{Value, json};

use crate::release::CHART;

fn run(command: &mut Command) -> Ended {
    // Neither Helm nor the hook may find a cluster.
    let command = command.env("KUBECONFIG", "/dev/null").env_remove("KUBERNETES_SERVICE_HOST");
    Process::start(command).end(WITHIN)
}

fn helm(arguments: &[&str], values: &Value) -> Ended {
    helm_without_image(&[arguments, &["--set=image.repository=own"]].concat(), values)
}

fn helm_without_image(arguments: &[&str], values: &Value) -> Ended {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values.to_string()).unwrap();
    run(Command::new("helm").args(arguments).arg("--values").arg(file.path()))
}

#[track_caller]
fn render(template: &str, values: &Value) -> String {
    let only = format!("--show-only=templates/{template}.yaml");
    let ended = helm(&["template", "hyperscale", CHART, &only], values);
    ended.expect(0);
    ended.stdout
}

/// The value of a key that a template writes as JSON.
#[track_caller]
fn field(manifest: &str, key: &str) -> Value {
    let line = manifest.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix(": "));
    serde_json::from_str(line.unwrap_or_else(|| panic!("no `{key}` in {manifest}"))).unwrap()
}

#[test]
fn the_chart_has_the_version_of_the_program() {
    let chart = std::fs::read_to_string(Path::new(CHART).join("Chart.yaml")).unwrap();

    assert!(
        chart.contains(&format!("\nversion: {0}\nappVersion: {0}\n", env!("CARGO_PKG_VERSION")))
    );
}

#[needs("helm")]
#[test]
fn helm_finds_no_fault_with_or_without_the_options() {
    let all = json!({
        "image": {"pullSecrets": ["registry"]},
        "managers": {"replicas": 5, "service": {"type": "NodePort"}, "nodeSelector": {"a": "b: c"}},
        "workers": {"podAnnotations": {"note": "\"}\n---\n"}, "tolerations": [{"operator": "Exists"}],
                    "autoscaling": {"enabled": true}},
        "remoteDatacenters": {"us": {"managers": ["us.example:7700"]}},
        "ingress": {"enabled": true, "host": "load.example", "tlsSecretName": "load"},
        "serviceMonitor": {"enabled": true, "labels": {"release": "prometheus"}},
    });

    for values in [json!({}), all, json!({"gates": {"enabled": false}, "datacenter": "us"})] {
        helm(&["lint", "--strict", CHART], &values).expect(0);
    }
}

#[needs("helm")]
#[test]
fn wrong_values_are_refused_by_name() {
    let us = json!({"us": {"managers": []}});
    for (values, name) in [
        (json!({"worker": {"replicas": 2}}), "worker"),
        (json!({"workers": {"replica": 2}}), "replica"),
        (json!({"workers": {"cores": 0.5}}), "cores"),
        (json!({"workers": {"resources": {"limit": {}}}}), "limit"),
        (json!({"gates": {"replicas": 2}}), "replicas"),
        (json!({"managers": {"replicas": 4}}), "replicas"),
        (json!({"settings": {"max_vu": 1}}), "max_vu"),
        (json!({"clients": {"ci": "root"}}), "ci"),
        (json!({"clients": {"metrics": "admin"}}), "metrics"),
        (json!({"datacenter": "$(POD_IP)"}), "datacenter"),
        (json!({"api": {"tls": {"hosts": ["$(POD_IP)"]}}}), "hosts"),
        (json!({"ingress": {"enabled": true}}), "ingress.host"),
        (json!({"workers": {"autoscaling": {"enabled": true, "min": 11}}}), "autoscaling.min"),
        (
            json!({"workers": {"autoscaling": {"enabled": true}}, "gates": {"enabled": false}}),
            "gates.enabled",
        ),
        (json!({"datacenter": "us", "remoteDatacenters": us}), "own datacenter"),
        (json!({"gates": {"enabled": false}, "remoteDatacenters": us}), "gates.enabled"),
    ] {
        helm(&["template", "hyperscale", CHART], &values).refuses(1, &[name]);
    }
}

#[needs("helm")]
#[test]
fn every_setting_of_the_schema_reaches_the_nodes_unchanged() {
    let schema = std::fs::read(Path::new(CHART).join("values.schema.json")).unwrap();
    let schema: Value = serde_json::from_slice(&schema).unwrap();
    let known = schema["properties"]["settings"]["properties"].as_object().unwrap();
    let sample = |key: &str, schema: &Value| match (key, schema["$ref"].as_str()) {
        ("environment", _) => json!("a\"b\\$(POD_IP) <ü>"),
        ("log", _) => json!("debug"),
        ("log_format", _) => json!("json"),
        ("otlp_endpoint", _) => json!("http://collector:4318"),
        ("out", _) => json!(["statsd=statsd:8125"]),
        ("sizing", _) => json!("all"),
        ("max_cores", _) => json!(["8"]),
        ("max_priority", _) => json!(["high"]),
        ("allow_plugin", _) => json!(["all"]),
        ("allow_python", _) => json!(true),
        (_, Some("#/definitions/texts")) => json!(["*.example.com"]),
        (_, Some(_)) => json!(12_000_000),
        (_, None) => json!("7s"),
    };
    let settings: Value = known.iter().map(|(key, schema)| (key, sample(key, schema))).collect();
    let manifest = render("settings", &json!({"settings": settings}));

    for role in ["gate", "manager", "worker"] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, field(&manifest, &format!("{role}.toml")).as_str().unwrap()).unwrap();
        let mut node = Command::new(crate::HYPERSCALE);
        let ended =
            run(node.env_clear().args([role, "--print-config", "--config"]).arg(file.path()));

        ended.expect(0);
        for (key, value) in settings.as_object().unwrap() {
            let line = format!("{key} = {value}");
            assert!(ended.stdout.lines().any(|it| it.starts_with(&line)), "no {line}: {ended}");
        }
    }
}

#[needs("helm")]
#[test]
fn workers_get_whole_cores_and_more_grace_than_they_drain() {
    let values = json!({"workers": {"cores": 4, "drainSeconds": 300}});

    let (workers, settings) = (render("workers", &values), render("settings", &values));

    let whole = json!({"cpu": "4", "memory": "1Gi"});
    assert_eq!(field(&workers, "resources"), json!({"requests": whole, "limits": whole}));
    assert_eq!(field(&workers, "terminationGracePeriodSeconds"), 315);
    let settings = field(&settings, "worker.toml");
    let lines: Vec<&str> = settings.as_str().unwrap().lines().collect();
    assert!(lines.contains(&"cores = 4") && lines.contains(&"drain = \"300s\""), "{lines:?}");
}

#[needs("helm")]
#[test]
fn only_gates_get_the_tokens_of_clients_and_no_pod_gets_the_authority() {
    let values = json!({"clients": {"ci": "run"}});

    let (voters, workers) = (render("voters", &values), render("workers", &values));

    let (gates, managers) = voters.split_once("name: hyperscale-manager\n").unwrap();
    assert!(
        gates.contains("hyperscale-token-ci") && gates.contains("ci:run:$(TOKEN_CI)"),
        "{gates}"
    );
    for others in [managers, &workers] {
        assert_eq!(field(others, "value"), "metrics:view:$(TOKEN_METRICS)");
    }
    assert!(!voters.contains("authority") && !workers.contains("authority"));
}

#[needs("helm")]
#[test]
fn the_packaged_chart_uses_the_image_of_its_release() {
    let directory = tempfile::tempdir().unwrap();
    let mut build = Command::new(Path::new(CHART).with_file_name("build"));
    build.arg("chart").env("CARGO_TARGET_DIR", directory.path());

    let built =
        run(build.env("HYPERSCALE_IMAGE_REPOSITORY", "registry.example:5000/load/hyperscale"));

    built.expect(0);
    let rendered = helm_without_image(&["template", "hyperscale", &built.stdout], &json!({}));
    let image = concat!("registry.example:5000/load/hyperscale:v", env!("CARGO_PKG_VERSION"));
    assert_eq!(field(&rendered.stdout, "image"), image);
}

#[needs("helm")]
#[test]
fn the_chart_is_not_installed_without_an_image() {
    let ended = helm_without_image(&["template", "hyperscale", CHART], &json!({}));

    ended.refuses(1, &["image.repository", "packaging/build image"]);
}

#[needs("helm")]
#[test]
fn upgrades_and_values_for_a_local_image_need_no_repository() {
    let default = concat!("hyperscale:v", env!("CARGO_PKG_VERSION"));
    for (flag, image) in [
        ("--is-upgrade", default),
        ("--set=image.pullPolicy=Never", default),
        ("--set=image.tag=mine", "hyperscale:mine"),
    ] {
        let ended = helm_without_image(&["template", "hyperscale", CHART, flag], &json!({}));

        assert_eq!(field(&ended.stdout, "image"), image, "{flag}");
    }
}

#[test]
fn the_hook_explains_wrong_use() {
    for (arguments, reason) in [
        ("--token-secret=a", "needs a Kubernetes pod"),
        ("--token-secret=../a", "expected lower-case letters"),
        ("--node-secret=a=eu/boss", "expected SECRET=DATACENTER/ROLE"),
        ("--api-secret=a", "--api-host"),
        ("--cluster=blue", "--node-secret"),
    ] {
        let mut hook = Command::new(crate::HYPERSCALE);

        run(hook.args(["cert", "kubernetes", arguments])).refuses(104, &[reason]);
    }
}

#[needs("helm")]
#[test]
fn pods_stay_out_of_service_meshes_unless_their_role_asks() {
    let istio = "sidecar.istio.io/inject";
    let values = json!({
        "workers": {"podAnnotations": {istio: "true"}, "autoscaling": {"enabled": true}},
    });

    for template in ["voters", "secrets-hook", "autoscaler", "tests/load"] {
        let manifest = render(template, &values);
        for key in [istio, "istio.io/dataplane-mode", "linkerd.io/inject"] {
            assert!(manifest.contains(key), "no {key} in {manifest}");
        }
    }
    let workers = render("workers", &values);
    assert_eq!(workers.matches(istio).count(), 1, "{workers}");
    assert!(workers.contains(&format!("\"{istio}\":\"true\"")), "{workers}");
}

#[needs("helm")]
#[test]
fn gates_have_the_cpu_limit_that_a_quota_demands_but_none_below_their_request() {
    let limit = |values| field(&render("voters", &values), "resources")["limits"]["cpu"].clone();

    assert_eq!(limit(json!({})), "1");
    assert_eq!(limit(json!({"gates": {"resources": {"limits": {"cpu": "3"}}}})), "3");
    assert_eq!(limit(json!({"gates": {"resources": {"requests": {"cpu": "4"}}}})), Value::Null);
}
