//! `--on kubernetes` with images that do not contain Hyperscale, and that would run as root.

use std::fs;
use std::sync::{Mutex, MutexGuard, PoisonError};

use hyperscale_testkit::Process;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::cluster::{Target, WITHIN, image, until};
use crate::run::{User, command_line, descendants};

const WORKERS: &str = "app.kubernetes.io/component=worker";

/// Copying a debug binary takes much CPU time and disk space, so one test does it at a time.
fn take_turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The empty `--image` overrides the user's variable.
fn image_flags(suffix: &str) -> String {
    format!("--image= --base-image {}{suffix}", image())
}

/// Runs a test that sends 300 requests, and compares its result with the target's count.
#[track_caller]
fn expect_exact_counts(user: &User, target: &Target<'_>, test: &str, image_suffix: &str) {
    let flags = image_flags(image_suffix);

    let ended = user.run(&format!("{test} {flags} --workers 3 --out json=result.json")).end(WITHIN);

    ended.refuses(0, &["starting 3 workers", "copying the binary"]);
    assert!(!ended.stderr.contains("cannot check from"), "{ended}");
    assert_eq!(user.read("result.json")["totals"]["outcomes"]["ok"], 300, "{ended}");
    assert_eq!(target.requests(), 300, "{ended}");
    user.expect_nothing_left();
}

#[track_caller]
fn until_more_load(target: &Target<'_>) {
    let before = target.requests();
    until("more load", WITHIN, || (target.requests() > before + 40).then_some(()));
}

/// Waits for the kubectl process that uploads the binary to a worker.
#[track_caller]
fn until_worker_upload(run: &Process) -> Pid {
    // An upload is short, and this function polls more often than the one for the cluster.
    let (process, _) = hyperscale_testkit::until("an upload to a worker", WITHIN, || {
        descendants(run.id()).into_iter().find(|(_, line)| line.contains("worker -- /bin/sh"))
    });
    Pid::from_raw(process.try_into().unwrap()).unwrap()
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_yaml_test_runs_on_three_workers() {
    let _turn = take_turn();
    let user = User::new();
    let target = user.namespace.target();
    let test = "
target: URL
workflows:
  shop:
    load: { vus: 6, duration: 1m }
    steps:
      - get: /
";
    user.write("test.yaml", &test.replace("URL", &target.url("")));

    expect_exact_counts(&user, &target, "test.yaml --vus 6 --iterations 300", "-base");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_k6_script_runs_on_three_workers() {
    let _turn = take_turn();
    let user = User::new();
    let target = user.namespace.target();
    let script = "
import http from 'k6/http';
export const options = { vus: 6, iterations: 300 };
export default function () { http.get('URL'); }
";
    user.write("test.js", &script.replace("URL", &target.url("/")));

    expect_exact_counts(&user, &target, "test.js", "-base");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_locustfile_runs_on_three_workers() {
    let _turn = take_turn();
    let user = User::new();
    let target = user.namespace.target();
    let locustfile = "
from locust import HttpUser
class Shopper(HttpUser):
    tasks = [lambda self: self.client.get('/')]
";
    fs::create_dir(user.namespace.path("test")).unwrap();
    user.write("test/locustfile.py", locustfile);

    let test = format!("test/locustfile.py -H {} -u 6 -n 300", target.url(""));
    expect_exact_counts(&user, &target, &test, "-python-base");
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn load_follows_an_interrupted_upload_a_replaced_pod_and_a_restarted_container() {
    let _turn = take_turn();
    let user = User::new();
    let target = user.namespace.target();
    let flags = image_flags("-base");
    let run = user.run(&format!("{} --rate 20/s --duration 10m {flags}", target.url("/")));

    kill_process(until_worker_upload(&run), Signal::KILL).unwrap();
    until_more_load(&target);

    let victim = user.names("pods", WORKERS).remove(0);
    user.namespace.kubectl(&["delete", &victim, "--grace-period=1"]);
    until_more_load(&target);

    let replacement = user.names("pods", WORKERS).remove(0);
    let main_process = user.namespace.kubectl(&["exec", &replacement, "--", "cat", "/proc/1/comm"]);
    assert_eq!(main_process.trim(), "hyperscale");

    // The container may end before this command does, so only the restart shows its success.
    user.namespace.try_kubectl(&["exec", &replacement, "--", "/bin/sh", "-c", "kill 1"]);
    user.namespace.wait("jsonpath={.status.containerStatuses[0].restartCount}=1", &replacement);
    until_more_load(&target);

    run.signal(Signal::INT);
    run.end(WITHIN).expect(105);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_client_that_is_killed_during_an_upload_leaves_nothing() {
    let _turn = take_turn();
    let user = User::new();
    let flags = image_flags("-base");
    let mut run = user.run(&format!("http://127.0.0.1:1 --client-timeout 30s {flags}"));
    until_worker_upload(&run);
    let children = descendants(run.id());

    run.kill();

    // The finalizer keeps the pod's status. A shell that ignored SIGTERM would end with 137.
    let waiting = user.names("pods", WORKERS).remove(0);
    let set_finalizers = |finalizers: Value| {
        let patch = json!({"metadata": {"finalizers": finalizers}}).to_string();
        user.namespace.kubectl(&["patch", &waiting, "--type=merge", "--patch", &patch]);
    };
    set_finalizers(json!(["example.com/test"]));
    let exit_code = until("the end of the waiting pod", WITHIN, || {
        let pod = user.namespace.get(&waiting);
        pod["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"].as_i64()
    });
    set_finalizers(Value::Null);
    assert_eq!(exit_code, 0);

    let is_gone =
        |(process, line): &(u32, String)| line.is_empty() || command_line(*process) != *line;
    until("the end of kubectl", WITHIN, || children.iter().all(is_gone).then_some(()));
    until("the removal", WITHIN, || user.left().is_empty().then_some(()));
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_wrong_architecture_is_refused_before_anything_is_created() {
    let user = User::new();
    let riscv_header = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\xf3\0";
    fs::write(user.namespace.path("other"), riscv_header).unwrap();
    let words = format!(
        "run http://127.0.0.1:1 --on kubernetes --binary other --namespace {} {}",
        user.namespace.name,
        image_flags("-base")
    );

    let as_editor = user.hyperscale(&words).end(WITHIN);
    let mut admin = user.namespace.command(crate::HYPERSCALE);
    let as_admin = Process::start(admin.args(words.split(' '))).end(WITHIN);

    as_editor.refuses(116, &["its API server runs Linux", "for Linux riscv64", "--binary"]);
    as_admin.refuses(116, &["the current context run Linux", "for Linux riscv64", "--binary"]);
    // A Job that was created and removed would have left events.
    assert_eq!(user.namespace.get("events")["items"], json!([]));
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn a_full_disk_is_named() {
    let _turn = take_turn();
    let user = User::new();
    let patch = "
spec:
  volumes:
    - name: binary
      emptyDir: { medium: Memory, sizeLimit: 1Mi }
  containers:
    - name: control
      resources: { requests: { cpu: 10m } }
";
    user.write("small.yaml", patch);
    let flags = format!("--pod-patch small.yaml --worker-cpu 10m {}", image_flags("-base"));

    let run = user.hyperscale(&format!("run http://127.0.0.1:1 --on kubernetes {flags}"));

    run.end(WITHIN).refuses(116, &["the disk is full", "No space left on device"]);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn an_image_without_a_shell_is_named() {
    let user = User::new();

    // Hyperscale's own image has no shell.
    let run = user.run(&format!("http://127.0.0.1:1 {}", image_flags("")));

    run.end(WITHIN).refuses(116, &["the base image has no /bin/sh"]);
    user.expect_nothing_left();
}

#[test]
#[ignore = "needs a Kubernetes cluster"]
fn the_permission_to_exec_is_required() {
    let user = User::without_exec();

    let run = user.run(&format!("http://127.0.0.1:1 {}", image_flags("-base")));

    run.end(WITHIN).refuses(116, &["missing permission", "create pods/exec", "--image"]);
    user.expect_nothing_left();
}
