//! The image of `packaging/build image`.

use crate::cluster::{Namespace, WITHIN, until};

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn the_image_resolves_names_and_writes_reports_as_a_restricted_pod() {
    let namespace = Namespace::new();
    let target = namespace.target();
    let url = target.url("/");
    let outputs = ["--out=html=report.html", "--out=json=/tmp/report.json"];
    let run = ["run", &url, "--iterations=7", "--out=junit=/var/lib/hyperscale/report.xml"];

    namespace.apply(&Namespace::pod("run", &[&run[..], &outputs].concat()));

    let code = until("the end of the pod", WITHIN, || {
        let status = &namespace.get("pod/run")["status"]["containerStatuses"][0];
        status["state"]["terminated"]["exitCode"].as_i64()
    });
    let log = namespace.kubectl(&["logs", "run"]);
    assert_eq!(code, 0, "{log}");
    assert!(!log.contains("cannot"), "{log}");
    assert_eq!(target.requests(), 7, "{log}");
}
