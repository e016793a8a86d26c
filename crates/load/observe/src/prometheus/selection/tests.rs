use serde_json::{Value, json};

use super::*;
use crate::prometheus::response::parse;

const CPU: &str = "process_cpu_seconds_total";

/// A series that Prometheus has scraped every 15 s until `until`. The job began at second 1,005.
fn series(metric: &str, mut labels: Value, until: u32, value: impl Fn(f64) -> f64) -> Value {
    labels["__name__"] = metric.into();
    let values = (985..=until).step_by(15).map(|at| json!([at, value(at.into()).to_string()]));
    json!({ "metric": labels, "values": Vec::from_iter(values) })
}

/// The values of one measure that a poll at a job time reports.
fn poll(selection: &mut Selection, second: u32, all: &[Value], measure: Measure) -> Vec<String> {
    let body = json!({ "data": { "resultType": "matrix", "result": all } }).to_string();
    let moment =
        Moment { now: f64::from(1_005 + second), job_time: Duration::from_secs(second.into()) };

    let readings = selection.readings("prometheus", parse(body.as_bytes()), moment);
    let lines = readings.into_iter().filter_map(|reading| match reading {
        Reading::Value { server, series, during, value, .. } => {
            let part = series.strip_prefix(measure.name()).filter(|rest| !rest.starts_with('_'))?;
            Some(format!("{server}{part} {during:?} {value}"))
        }
        _ => None,
    });
    lines.collect()
}

fn poll_once(all: &[Value], measure: Measure) -> Vec<String> {
    poll(&mut Selection::new("{}"), 12, all, measure)
}

#[test]
fn each_pod_gets_each_scrape_of_prometheus_once_and_at_its_true_time() {
    let mut selection = Selection::new("{}");
    let pod = |name, until| {
        series(CPU, json!({ "instance": "10.0.0.1:80", "pod": name }), until, |at| at / 2.0)
    };

    let polls = [(1_000, 0), (1_015, 12), (1_015, 17), (1_045, 42)].map(|(until, second)| {
        poll(&mut selection, second, &[pod("a", until), pod("b", until)], Measure::CpuCores)
    });

    assert_eq!(polls[0], [""; 0], "that scrape was before the job");
    assert_eq!(polls[1], ["a:80 (0ns, 10s) 0.5", "b:80 (0ns, 10s) 0.5"]);
    assert_eq!(polls[2], [""; 0]);
    assert_eq!(polls[3][..2], ["a:80 (10s, 25s) 0.5", "a:80 (25s, 40s) 0.5"]);
    assert_eq!(selection.awaited_from(), Some(Duration::from_secs(40)));
}

#[test]
fn targets_with_one_address_are_never_added_up() {
    for label in ["job", "prometheus_replica"] {
        let target = |name: &str, cores: f64| {
            let labels = json!({ "instance": "web1", label: name });
            [
                series(UP, labels.clone(), 1_015, |_| 1.0),
                series(CPU, labels, 1_015, |at| at * cores),
            ]
        };

        let read = poll_once(&[target("a", 1.0), target("b", 0.5)].concat(), Measure::CpuCores);

        assert_eq!(read, ["a@web1 (0ns, 10s) 1", "b@web1 (0ns, 10s) 0.5"]);
    }
}

#[test]
fn a_target_that_is_down_or_has_lost_its_server_has_failed() {
    let (database, app) = (json!({ "instance": "db" }), json!({ "instance": "app" }));
    let all = [
        series(UP, app, 1_015, |_| 0.0),
        series(UP, database.clone(), 1_015, |_| 1.0),
        series("mysql_up", database.clone(), 1_015, |at| if at < 1_015.0 { 1.0 } else { 0.0 }),
        series("mysql_global_status_threads_connected", database, 1_015, |_| 3.0),
    ];

    assert_eq!(poll_once(&all, Measure::Up), ["app (0ns, 10s) 0", "db (0ns, 10s) 0"]);
    assert_eq!(poll_once(&all, Measure::Connections), [""; 0]);
}

#[test]
fn a_series_that_the_last_scrape_lacks_has_no_value() {
    let app = json!({ "instance": "app" });
    let all = [
        series(UP, app.clone(), 1_015, |_| 1.0),
        series("process_resident_memory_bytes", app, 1_000, |_| 3.0),
    ];

    assert_eq!(poll_once(&all, Measure::Memory), [""; 0]);
}

#[test]
fn a_container_has_the_limits_of_kube_state_metrics() {
    let of = |job: &str, instance: &str, resource: &str| json!({ "job": job, "instance": instance, "namespace": "shop", "pod": "a", "container": "app", "resource": resource });
    let limit = |instance, resource, value| {
        series(POD_LIMITS, of("kube-state-metrics", instance, resource), 1_000, move |_| value)
    };
    let all = [
        series("container_cpu_usage_seconds_total", of("kubelet", "node:10250", ""), 1_015, |at| {
            at
        }),
        series(
            "container_memory_working_set_bytes",
            of("kubelet", "node:10250", ""),
            1_015,
            |_| 100.0,
        ),
        limit("first:8080", "cpu", 2.0),
        limit("second:8080", "cpu", 2.0),
        limit("first:8080", "memory", 400.0),
    ];

    assert_eq!(poll_once(&all, Measure::Cpu), [r#"shop/a{name="a/app"} (0ns, 10s) 0.5"#]);
    assert_eq!(poll_once(&all, Measure::MemoryUsage), [r#"shop/a{name="a/app"} (0ns, 10s) 0.25"#]);
}
