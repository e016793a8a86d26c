//! The plan of a test for a target, and the result that a gate makes of a log.

use std::time::Duration;

use hyperscale_metrics::{
    Account, CheckIndex, DatacenterMetrics, FlowMetric, Histogram, MetricKind, Phases, Recorder,
    Sample, SeriesKey, Stats, StepIndex, Unit, evaluate,
};
use hyperscale_model::{EndStatus, JobId, Outcome, Verdict, WorkflowIndex};
use hyperscale_plan::{
    Aggregate, BuiltIn, CheckName, Comparison, Distribution, Load, PLAN_FORMAT, Plan, Stage,
    StepName, Threshold, Workflow,
};
use hyperscale_results::{
    AccountView, EventRecord, JobResult, MeasuredJob, RESULT_FORMAT, SeriesPoint, Summary,
    ThresholdView,
};

use crate::run::{Iteration, Log, Request, TIMEOUT};
use crate::target::Target;

/// The name of the metric that each iteration records.
pub(crate) const CUSTOM: &str = "items_scanned";

/// A test whose rate goes evenly from one value to another. It allows 1 % of failures.
pub(crate) fn plan(target: &Target, (from, to): (f64, f64), seconds: f64) -> Plan {
    let workflow = |(index, share): (usize, &f64)| Workflow {
        name: format!("w{index}"),
        after: Default::default(),
        load: Load::RampingArrivalRate {
            start_rate: from * share,
            stages: vec![Stage { to: to * share, over: Duration::from_secs_f64(seconds) }],
            max_vus: 10_000,
            distribution: Distribution::Even,
        },
        steps: Vec::new(),
        locals: Vec::new(),
        publish: Vec::new(),
        start_after: Duration::ZERO,
        graceful_stop: Duration::from_secs(60),
        cores: None,
        on_error: Default::default(),
        vu_setup: Vec::new(),
        vu_teardown: Vec::new(),
        finally: Vec::new(),
        ceiling: None,
        is_directed: false,
    };
    let step = |index: usize| StepName {
        is_preparation: false,
        workflow: WorkflowIndex(target.steps[index].workflow as u16),
        name: target.step_name(index),
        tags: Default::default(),
    };
    let check = |index| CheckName { step: StepIndex(index as u16), name: "has a body".to_owned() };
    let (share, less) = (Aggregate::Share, Comparison::Less);
    Plan {
        format: PLAN_FORMAT,
        name: "shop".to_owned(),
        description: None,
        labels: Default::default(),
        vars: Default::default(),
        env: Default::default(),
        secrets: Vec::new(),
        net: Default::default(),
        protocols: Default::default(),
        data: Vec::new(),
        workflows: target.workflows.iter().enumerate().map(workflow).collect(),
        steps: (0..target.steps.len()).map(step).collect(),
        checks: (0..target.steps.len()).map(check).collect(),
        metrics: Vec::new(),
        scripts: Vec::new(),
        thresholds: vec![Threshold::of(BuiltIn::Failed, share, less, 0.01, "failed < 1%")],
        run: Default::default(),
        policies: Default::default(),
        needs: Default::default(),
        source: None,
        invocation: Default::default(),
    }
}

/// Something that a window counts.
enum Counted<'a> {
    Start(&'a Request),
    End(&'a Request),
    Iteration(&'a Iteration),
}

fn count(recorder: &mut Recorder, target: &Target, counted: &Counted<'_>) {
    let time = Duration::from_secs_f64;
    match counted {
        Counted::Start(request) => {
            recorder.start(StepIndex(request.step as u16), None);
        }
        Counted::End(request @ Request { step, response, .. }) => {
            let (index, latency) = (StepIndex(*step as u16), time(request.seconds()));
            let status = (response.seconds <= TIMEOUT).then_some(response.status);
            let outcome = match status {
                None => Outcome::Timeout,
                Some(200) => Outcome::Ok,
                Some(429) => Outcome::Http4xx,
                Some(_) => Outcome::Http5xx,
            };
            let (first_byte, connect, tls) = (None, None, None);
            let (service_time, bytes_in, bytes_out) = (latency, 1_000, 100);
            let sample = Sample {
                outcome,
                status,
                latency,
                service_time,
                first_byte,
                connect,
                tls,
                bytes_in,
                bytes_out,
            };
            recorder.request(index, &sample);
            recorder.check(CheckIndex(index.0), !response.is_wrong);
            let timings = status.map(|_| target.timings(response)).unwrap_or_default();
            recorder.update_phases(index, None, |spent| {
                spent.record(&Phases { wait: service_time, ..Phases::default() }, status.is_some());
                timings.iter().for_each(|(name, it)| spent.record_server(name, time(it.max(0.0))));
            });
        }
        Counted::Iteration(Iteration { workflow, start, end, custom }) => {
            recorder.iteration(false);
            let values = [
                (FlowMetric::IterationDuration.name(), Unit::SECONDS, end - start),
                (CUSTOM, Unit::NONE, *custom),
            ];
            for (metric, unit, value) in values {
                let tags = [("workflow", format!("w{workflow}"))].into_iter().collect();
                let key = SeriesKey { metric: metric.to_owned(), tags, unit };
                let series = recorder.series(key, MetricKind::Distribution);
                recorder.record(series, time(*end), value);
            }
        }
    }
}

/// The metrics over time, with everything at its start or at its end. As in a gate, the windows of
/// the last minute are shorter.
fn series(target: &Target, log: &Log, is_by_start: bool) -> Vec<SeriesPoint> {
    let ms = |start: f64, end: f64| (1e3 * if is_by_start { start } else { end }) as u64;
    let requests = log.requests.iter().flat_map(|it| {
        let end = it.start + it.seconds();
        [(ms(it.start, it.start), Counted::Start(it)), (ms(it.start, end), Counted::End(it))]
    });
    let iterations = log.iterations.iter().map(|it| (ms(it.start, it.end), Counted::Iteration(it)));
    let mut all: Vec<_> = requests.chain(iterations).collect();
    all.sort_by_key(|(at, _)| *at);
    let mut recorder = Recorder::new(target.steps.len(), target.steps.len());
    let (mut all, mut points, mut at_ms) = (all.into_iter().peekable(), Vec::new(), 0);
    while all.peek().is_some() {
        let length_ms = if (at_ms / 1_000) as f64 + 61.0 < log.end { 1_000 } else { 250 };
        while let Some((_, counted)) = all.next_if(|(at, _)| *at < at_ms + length_ms) {
            count(&mut recorder, target, &counted);
        }
        let (figures, strain) = (recorder.take(), Default::default());
        points.push(SeriesPoint {
            at_ms,
            length_ms,
            vus: 1,
            busiest_core: 100,
            stats: figures,
            strain,
        });
        at_ms += length_ms;
    }
    points
}

/// The result of a job, with its conclusions.
pub(crate) fn result(target: &Target, plan: Plan, log: &Log, job: JobId) -> JobResult {
    let by_end = series(target, log, false);
    let mut figures = Stats::<Histogram>::default();
    by_end.iter().for_each(|point| figures.merge(&point.stats));
    let duration = Duration::from_secs_f64(log.end);
    let view = |threshold: &Threshold| {
        let scopes = [DatacenterMetrics { datacenter: "", stats: &figures, vus: 0 }];
        let judged = evaluate(threshold, plan.names(), &scopes, duration, true);
        ThresholdView {
            is_about_load: false,
            is_implicit: false,
            passed: judged.passes,
            value: judged.value,
            unit: threshold.unit.clone(),
            ..ThresholdView::of_load(threshold.expression.clone())
        }
    };
    let thresholds: Vec<_> = plan.thresholds.iter().map(view).collect();
    let account = plan.workflows.iter().enumerate().map(|(index, workflow)| {
        let done = log.iterations.iter().filter(|it| it.workflow == index).count() as u64;
        let account = Account { planned: done, done, iterations: done, ..Account::default() };
        AccountView::new(&plan, workflow, &account)
    });
    let summary = Summary {
        verdict: Verdict::Passed,
        account: account.collect(),
        thresholds,
        ..Summary::of_metrics(MeasuredJob {
            job,
            plan: &plan,
            status: &match log.stopped {
                Some(_) => EndStatus::Cancelled { by: "local".to_owned() },
                None => EndStatus::Completed,
            },
            stats: &figures,
            duration,
            running: &[],
        })
    };
    let stop =
        log.stopped.map(|at| EventRecord::new(1, (at * 1e3) as u64, "stopping", String::new()));
    let mut result = JobResult {
        format: RESULT_FORMAT.version,
        written_by: None,
        summary,
        client: None,
        workflow_starts_ms: vec![Some(0); plan.workflows.len()],
        plan,
        started: None,
        idle: Vec::new(),
        series: by_end,
        exchanges: Vec::new(),
        events: stop.into_iter().collect(),
        charts: Default::default(),
        target_metrics: None,
        screenshots: Vec::new(),
        saved_rows: Vec::new(),
        script_totals: Vec::new(),
        record: None,
        failing_trial: None,
    };
    hyperscale_analysis::add_analysis(&mut result, &series(target, log, true), &[], &log.scraped);
    result
}
