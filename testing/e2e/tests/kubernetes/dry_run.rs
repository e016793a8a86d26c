//! `run --on kubernetes --dry-run`, which needs no cluster.

use std::process::Command;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN};
use serde_json::{Value, json};

/// With a kubeconfig that has no cluster.
fn dry_run(flags: &[&str], patch: Option<&[u8]>) -> Ended {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(crate::HYPERSCALE);
    command.args(["run", "http://shop", "--on", "kubernetes", "--dry-run"]).args(flags);
    command.current_dir(&directory).env("KUBECONFIG", "/dev/null").env("HYPERSCALE_IMAGE", "own:1");
    if let Some(patch) = patch {
        std::fs::write(directory.path().join("patch.yaml"), patch).unwrap();
        command.args(["--pod-patch", "patch.yaml"]);
    }
    Process::start(&mut command).end(WITHIN)
}

/// The pods of the Job and of the ReplicaSet.
#[track_caller]
fn pods(ended: &Ended) -> [Value; 2] {
    ended.expect(0);
    let list: Value = serde_json::from_str(&ended.stdout).unwrap();
    ["Job", "ReplicaSet"].map(|kind| {
        let object = list["items"].as_array().unwrap().iter().find(|object| object["kind"] == kind);
        object.unwrap()["spec"]["template"]["spec"].clone()
    })
}

#[test]
fn the_objects_have_whole_cores_no_keys_and_the_text_of_users_as_text() {
    let image = "a\"\n---\nkind: Secret $(HOME)";
    let flags = [
        "--image",
        image,
        "--context",
        "x $(POD_IP)",
        "--worker-cpu",
        "1.5",
        "--worker-memory",
        "2G",
    ];

    let ended = dry_run(&flags, None);

    let [control, worker] = pods(&ended).map(|pod| pod["containers"][0].clone());
    assert_eq!([&control["image"], &worker["image"]], [image, image]);
    let resources = json!({"requests": {"cpu": "1500m", "memory": "1908Mi"}, "limits": {"cpu": "2", "memory": "1908Mi"}});
    assert_eq!(worker["resources"], resources);
    for argument in ["--cores=2", "--datacenter=x---POD_IP-"] {
        assert!(worker["args"].as_array().unwrap().contains(&json!(argument)), "{worker}");
    }
    assert!(!ended.stdout.contains("BEGIN") && !ended.stdout.contains("local:admin"), "{ended}");
}

#[test]
fn flags_that_cannot_work_are_refused_before_the_cluster_is_asked() {
    dry_run(&["--workers", "2", "--min-workers", "3"], None)
        .refuses(104, &["more than --workers 2"]);
    dry_run(&["--namespace", ""], None).refuses(104, &["--namespace"]);
    dry_run(&["--worker-memory", "512m"], None).refuses(104, &["512Mi"]);
    dry_run(&["--client-timeout", "1s"], None).refuses(104, &["at least 10s"]);
    let mut without = Command::new(crate::HYPERSCALE);
    without.args(["run", "http://127.0.0.1:1", "--workers", "20"]);
    Process::start(&mut without).end(WITHIN).refuses(104, &["--on"]);
}

#[needs("kubectl")]
#[test]
fn a_patch_reaches_all_pods_and_each_container_by_its_name_however_it_is_saved() {
    let patch = "# für alle\n---\nspec:\n  nodeSelector: { pool: load }\n  containers:\n  - name: worker\n    env: [ { name: A, value: b } ]\n";
    let utf16: Vec<u8> =
        format!("\u{feff}{patch}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let windows = format!("\u{feff}{}", patch.replace('\n', "\r\n")).into_bytes();

    for saved in [patch.as_bytes(), &utf16, &windows] {
        let pods = pods(&dry_run(&[], Some(saved)));

        for pod in &pods {
            assert_eq!(pod["nodeSelector"], json!({"pool": "load"}));
            assert_eq!(pod["containers"].as_array().unwrap().len(), 1, "{pod}");
        }
        let has = |name| {
            pods.each_ref().map(|pod| pod["containers"][0]["env"].to_string().contains(name))
        };
        assert_eq!([has("\"A\""), has("POD_IP")], [[false, true], [true, true]]);
    }
}

#[needs("kubectl")]
#[test]
fn a_patch_that_would_do_nothing_or_break_the_run_is_refused() {
    for (patch, words) in [
        ("# nothing\n", "it is empty"),
        ("nodeSelector: { pool: load }", "no `nodeSelector`"),
        ("spec: { template: { spec: {} } }", "without `template`"),
        ("spec: { containers: [ { name: main, env: [] } ] }", "no container \"main\""),
        ("metadata: { labels: { app.kubernetes.io/component: x } }", "cannot be changed"),
        ("spec: {}\n---\nspec: { nodeName: a }", "several documents"),
        ("spec: [", "patch.yaml"),
    ] {
        dry_run(&[], Some(patch.as_bytes())).refuses(104, &[words]);
    }
}

#[test]
fn pods_stay_out_of_service_meshes() {
    let ended = dry_run(&[], None);

    for opt_out in [
        r#""sidecar.istio.io/inject": "false""#,
        r#""istio.io/dataplane-mode": "none""#,
        r#""linkerd.io/inject": "disabled""#,
    ] {
        assert_eq!(ended.stdout.matches(opt_out).count(), 2, "{ended}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn without_an_image_pods_wait_in_a_stock_image_as_an_unprivileged_user() {
    let stock = pods(&dry_run(&["--image="], None));
    let complete = pods(&dry_run(&[], None));

    for pod in stock {
        assert_eq!(pod["containers"][0]["image"], "python:3.13-slim-trixie");
        assert_eq!(pod["containers"][0]["command"][0], "/bin/sh");
        assert_eq!(pod["containers"][0]["securityContext"]["readOnlyRootFilesystem"], true);
        assert_eq!(pod["securityContext"]["runAsUser"], 65532);
        assert!(pod["nodeSelector"]["kubernetes.io/arch"].is_string(), "{pod}");
    }
    for pod in complete {
        for field in ["/containers/0/command", "/securityContext/runAsUser", "/nodeSelector"] {
            assert_eq!(pod.pointer(field), None);
        }
    }
}

#[cfg(target_os = "linux")]
#[needs("locust")]
#[test]
fn a_locustfile_gets_the_image_of_locust() {
    let directory = tempfile::tempdir().unwrap();
    let locustfile = "from locust import User\nclass Idle(User):\n    tasks = [print]\n";
    std::fs::write(directory.path().join("locustfile.py"), locustfile).unwrap();
    let mut command = Command::new(crate::HYPERSCALE);
    command.args("run locustfile.py -n 1 --on kubernetes --image= --dry-run".split(' '));

    let [_, worker] = pods(&Process::start(command.current_dir(&directory)).end(WITHIN));

    let image = worker["containers"][0]["image"].as_str().unwrap();
    assert!(image.starts_with("locustio/locust:2."), "{image}");
}
