//! Test files and requests that the manual shows, and that a stricter rule could easily refuse.

use hyperscale_testkit::World;

#[cfg(unix)]
#[test]
fn a_post_without_a_body_needs_no_content_type_unless_a_browser_sends_it() {
    use std::io::{Read as _, Write as _};
    use std::net::TcpStream;

    let world = World::new();
    let (target, (gate, _workers)) = (world.target(), world.system(1));
    let test = "workflows: { w: { load: { rate: 5/s, duration: 1m }, steps: [ { get: / } ] } }";
    let test = world.write("test.yaml", format!("target: {}\n{test}", target.url("")));
    let (job, api) = (world.submit(&gate, &test), &gate.api);
    let cancel = |rest: &str| {
        let mut stream = TcpStream::connect(api).unwrap();
        let head =
            format!("POST /api/v1/jobs/{job}/cancel HTTP/1.1\r\nhost: {api}\r\nconnection: close");
        let token = hyperscale_testkit::authorization_line(api);
        stream.write_all(format!("{head}\r\n{token}{rest}").as_bytes()).unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        String::from_utf8_lossy(&status[9..]).into_owned()
    };

    assert_eq!(cancel(&format!("origin: http://{api}\r\n\r\n")), "415");
    assert_eq!(cancel("content-length: 2\r\n\r\n{}"), "415");
    assert!(cancel("\r\n").starts_with('2'));
    assert_eq!(world.summary(&gate, &job)["status"], "cancelled");
}

#[test]
fn custom_metrics_keep_their_names_and_their_plain_limits() {
    let world = World::new();
    let target = world.target();
    let test = r#"
metrics:
  retries: { kind: counter }
  wait: { kind: distribution, unit: seconds }
  load: { kind: counter, unit: bytes }
workflows:
  w:
    load: { vus: 1, iterations: 3 }
    steps:
      - { get: /json, capture: { id: { json: "$..items..id" } } }
      - record: { retries: id, wait: 1.5, load: 10 }
thresholds: [ retries == 3, wait.max < 2, wait.max > 1s, load == 30, load.rate > 1/s, wait.min > 2 ]
"#;
    let test = world.write("test.yaml", format!("target: {}{test}", target.url("")));

    let (ended, summary) = world.run_test(&test, &[]);

    ended.refuses(99, &["results call it `custom:retries`"]);
    let passed = summary["thresholds"].as_array().unwrap().iter().map(|view| &view["passed"]);
    assert_eq!(passed.collect::<Vec<_>>(), [true, true, true, true, true, false]);
    let count = |name: &str| {
        let mut metrics = summary["metrics"].as_array().unwrap().iter();
        metrics.find(|metric| metric["name"] == name).unwrap()["values"]["count"].clone()
    };
    assert_eq!([count("retries"), count("custom:retries")], [0, 3]);
}
