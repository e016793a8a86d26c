use hyperscale_analysis::compare::Comparison;
use hyperscale_api::{Page, Query};
use hyperscale_metrics::{Histogram, Recorder, Sample, Stats, StepIndex};
use hyperscale_model::{EndStatus, Outcome, SplitMix, Verdict};
use hyperscale_results::{
    Annotation, AnnotationContent, ClientVerdict, MeasuredJob, RunOutcome, SeriesPoint, Summary,
};
use hyperscale_yaml::{CompileOptions, compile};

use super::*;
use crate::sql::as_count;

const NOW: u64 = 1_800_000_000_000;

/// A run without requests that was accepted `minutes` ago.
fn run(name: &str, minutes: u64, verdict: Verdict) -> JobResult {
    run_with(name, minutes, verdict, Vec::new())
}

fn run_with(name: &str, minutes: u64, verdict: Verdict, series: Vec<SeriesPoint>) -> JobResult {
    let mut figures = Stats::default();
    series.iter().for_each(|point| Stats::<Histogram>::merge(&mut figures, &point.stats));
    let test = format!(
        "name: {name}\nlabels: {{ commit: 4be19c7 }}\nworkflows: {{ main: {{ load: once, steps: [ {{ get: http://h/ }} ] }} }}\n"
    );
    let options = CompileOptions {
        protocols: Default::default(),
        name: "test.yaml",
        sets: &[],
        environment: &|_| None,
        read_file: &|_, _| Err("no files here".into()),
        read_script: &hyperscale_yaml::no_scripts,
    };
    let plan = compile(test.as_bytes(), &options).unwrap().plan;
    let created = NOW - minutes * 60_000;
    let job = JobId::from_parts(created, 0);
    let summary = Summary {
        verdict,
        ..Summary::of_metrics(MeasuredJob {
            job,
            plan: &plan,
            status: &EndStatus::Completed,
            stats: &figures,
            duration: Duration::from_secs(5),
            running: &[],
        })
    };
    JobResult {
        format: 2,
        written_by: None,
        summary,
        client: Some("ann".into()),
        plan,
        started: Some(WallTime(created)),
        workflow_starts_ms: Vec::new(),
        series,
        exchanges: Vec::new(),
        events: Vec::new(),
        charts: hyperscale_results::Charts::default(),
        target_metrics: None,
        screenshots: Vec::new(),
        saved_rows: Vec::new(),
        script_totals: Vec::new(),
        record: None,
        failing_trial: None,
        idle: Vec::new(),
    }
}

/// A run whose requests took about `millis`.
fn slow_run(minutes: u64, millis: u64) -> JobResult {
    timed_run(minutes, Duration::from_millis(millis), 40, Verdict::Passed)
}

fn timed_run(minutes: u64, latency: Duration, seconds: u64, verdict: Verdict) -> JobResult {
    let mut series = Vec::new();
    for second in 0..seconds {
        let mut recorder = Recorder::new(1, 0);
        for n in 0..20 {
            let latency = latency + Duration::from_micros(n * 50 + second);
            let sample = Sample {
                outcome: Outcome::Ok,
                status: Some(200),
                latency,
                service_time: latency,
                first_byte: None,
                connect: None,
                tls: None,
                bytes_in: 1,
                bytes_out: 1,
            };
            recorder.request(StepIndex(0), &sample);
        }
        let figures = recorder.take();
        let at_ms = second * 1_000;
        let strain = Default::default();
        series.push(SeriesPoint {
            at_ms,
            length_ms: 1_000,
            vus: 1,
            busiest_core: 0,
            stats: figures,
            strain,
        });
    }
    run_with("shop", minutes, verdict, series)
}

#[test]
fn a_regression_does_not_become_the_implicit_baseline() {
    let history = History::in_memory().unwrap();
    for (minutes, millis) in [(3, 25), (2, 60), (1, 60)] {
        history.put(&slow_run(minutes, millis)).unwrap();
    }
    let last = slow_run(1, 60).summary.job;

    let comparison = history.compare(None, last, None).unwrap().unwrap();

    assert!(comparison.is_worse, "{comparison:?}");
    assert_eq!(comparison.before, slow_run(3, 25).summary.job);
}

/// Adds a run, and compares it with the implicit baseline.
fn add(history: &History, run: &JobResult) -> Option<Comparison> {
    history.put(run).unwrap();
    history.compare(None, run.summary.job, None).unwrap()
}

#[test]
fn earlier_regressions_hide_no_later_one() {
    let (history, mut random) = (History::in_memory().unwrap(), SplitMix::new(2));
    let earlier = [40.0, 60.0, 40.0, 120.0, 300.0];
    let rounds = if cfg!(feature = "slow-tests") { 10 } else { 3 };
    let runs = earlier.into_iter().chain([40.0, 40.0, 46.0].repeat(rounds));

    for (ms, minutes) in runs.zip((0..100).rev()) {
        let latency = Duration::from_secs_f64(ms * (0.99 + 0.02 * random.unit()) / 1e3);
        let found = add(&history, &timed_run(minutes, latency, 20, Verdict::Passed));

        let Some(found) = found else { continue };
        assert_eq!((found.is_worse, &found.inconclusive), (ms > 40.0, &None), "{ms}: {found:?}");
        assert!(found.tolerance <= 0.1, "{found:?}");
    }
}

#[test]
fn only_a_sound_run_replaces_the_implicit_baseline() {
    let like = |minutes, verdict| timed_run(minutes, Duration::from_millis(40), 40, verdict);
    let mut limited = like(5, Verdict::Passed);
    limited.summary.generator.limited = true;
    let mut scaled = like(3, Verdict::Passed);
    scaled.events.push(hyperscale_results::EventRecord::new(1, 0, "scaled", String::new()));
    let mut few = like(4, Verdict::Passed);
    (few.summary.totals.requests, few.summary.steps[0].latency_us.count) = (3, 3);
    let history = History::in_memory().unwrap();

    add(&history, &like(9, Verdict::Inconclusive));
    let good = like(8, Verdict::Passed);
    assert_eq!(add(&history, &good), None, "an inconclusive run is not even a stand-in");
    for run in [like(7, Verdict::Inconclusive), like(6, Verdict::Failed), limited, few, scaled] {
        add(&history, &run);
    }

    assert_eq!(add(&history, &like(1, Verdict::Passed)).unwrap().before, good.summary.job);
}

fn filled() -> History {
    let history = History::in_memory().unwrap();
    for minutes in 0..10 {
        let verdict = if minutes % 5 == 3 { Verdict::Failed } else { Verdict::Passed };
        history
            .put(&run(if minutes % 2 == 0 { "shop" } else { "Search" }, minutes, verdict))
            .unwrap();
    }
    history
}

fn ages(page: &Page) -> Vec<u64> {
    page.runs.iter().map(|run| (NOW - run.job.created().as_millis()) / 60_000).collect()
}

#[test]
fn runs_are_listed_by_page_name_outcome_and_words() {
    let history = filled();
    let ages = |query: Query| ages(&history.list(&query).unwrap());

    assert_eq!(ages(Query::default()), (0..10).collect::<Vec<_>>());
    let first = history.list(&Query { limit: Some(4), ..Query::default() }).unwrap();
    assert!(first.has_more);
    let before = first.runs.last().map(|run| run.job);
    assert_eq!(ages(Query { limit: Some(4), before, ..Query::default() }), [4, 5, 6, 7]);
    assert_eq!(ages(Query { test: Some("shop".to_owned()), ..Query::default() }), [0, 2, 4, 6, 8]);
    assert_eq!(ages(Query { outcome: Some(RunOutcome::Failed), ..Query::default() }), [3, 8]);
    let find = |words: &str| ages(Query { find: Some(words.to_owned()), ..Query::default() });
    assert_eq!(find("SEARCH 4be1 ann"), [1, 3, 5, 7, 9]);
    assert_eq!(find("search %"), [0_u64; 0]);
    assert_eq!((first.counts.passed, first.counts.failed), (8, 2));
    let [shop, search] = &first.tests[..] else { panic!("{:?}", first.tests) };
    assert_eq!((shop.name.as_str(), search.name.as_str()), ("shop", "Search"));
    assert_eq!(shop.outcomes.first(), Some(&RunOutcome::Failed), "the oldest comes first");
}

#[test]
fn a_result_comes_back_as_it_was_and_a_damaged_one_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");
    let result = run("shop", 0, Verdict::Passed);
    let job = result.summary.job;
    History::open(&path).unwrap().put(&result).unwrap();

    let history = History::open(&path).unwrap();
    history.put(&result).unwrap();

    assert_eq!(
        history.result(job).unwrap().as_ref(),
        Some(&result),
        "writing it again changes nothing"
    );
    assert!(history.result(JobId::from_parts(1, 1)).unwrap().is_none());
    history.db().execute("UPDATE results SET json = replace(json, 'shop', 'shoe')", []).unwrap();
    assert!(matches!(history.result(job), Err(HistoryError::Damaged(of)) if of == job));
    history.db().pragma_update(None, "user_version", HISTORY_FORMAT.version + 1).unwrap();
    assert!(matches!(History::open(&path), Err(HistoryError::Newer(_))));
}

#[test]
fn old_and_large_runs_go_and_baselines_stay() {
    let history = filled();
    let all = || ages(&history.list(&Query::default()).unwrap());
    let oldest = history.list(&Query::default()).unwrap().runs.pop().unwrap();
    let what = AnnotationContent::Baseline { name: "Search".to_owned() };
    history
        .annotate(&Annotation { job: oldest.job, by: "ann".into(), at: WallTime(NOW), what })
        .unwrap();
    let bytes: i64 =
        history.db().query_row("SELECT sum(bytes) / 10 FROM runs", [], |row| row.get(0)).unwrap();

    let by_age = Retention { age: Duration::from_secs(7 * 60), bytes: u64::MAX };
    assert_eq!(history.remove_expired(WallTime(NOW), by_age).unwrap(), 1);
    assert_eq!(all(), [0, 1, 2, 3, 4, 5, 6, 7, 9]);
    let by_size = Retention { bytes: as_count(bytes) * 7 / 2, ..Retention::DEFAULT };
    assert_eq!(history.remove_expired(WallTime(NOW), by_size).unwrap(), 5);
    assert_eq!(all(), [0, 1, 2, 9]);
    let left: i64 =
        history.db().query_row("SELECT count(*) FROM results", [], |row| row.get(0)).unwrap();
    assert_eq!(left, 4);
}

#[test]
fn removed_runs_release_all_their_disk_space() {
    let directory = tempfile::tempdir().unwrap();
    let history = History::open(&directory.path().join("history.db")).unwrap();
    for minutes in 0..3 {
        history.put(&slow_run(minutes, 40)).unwrap();
    }
    let pages = |pragma: &str| -> i64 {
        history.db().pragma_query_value(None, pragma, |row| row.get(0)).unwrap()
    };
    let pages_before = pages("page_count");

    history.remove_expired(WallTime(NOW), Retention { bytes: 0, ..Retention::DEFAULT }).unwrap();

    assert!(pages("page_count") < pages_before - 1);
    assert_eq!(pages("freelist_count"), 0);
}

#[test]
fn notes_are_stored_once_and_the_latest_baseline_wins() {
    let history = filled();
    let [new, old] = [0, 4].map(|minutes| JobId::from_parts(NOW - minutes * 60_000, 0));
    let mark = |job, at, what| {
        history.annotate(&Annotation { job, by: "ann".into(), at: WallTime(at), what }).unwrap()
    };
    let baseline = || AnnotationContent::Baseline { name: "shop".to_owned() };
    mark(new, 2, baseline());
    // A lagging gate applies an earlier baseline later.
    mark(old, 1, baseline());
    for _ in 0..2 {
        mark(old, 3, AnnotationContent::Note { at_ms: 700, text: "cache was cold".to_owned() });
    }

    assert_eq!(history.baseline("shop").unwrap(), Some(new));
    assert_eq!(history.notes(old).unwrap().len(), 1);
    let runs = history.list(&Query::default()).unwrap().runs;
    assert_eq!(runs.iter().filter(|run| run.is_baseline).count(), 1);
    let compared = history.compare(None, old, None).unwrap().unwrap();
    assert_eq!((compared.before, compared.after), (new, old));
    let search = JobId::from_parts(NOW - 3 * 60_000, 0);
    let compared = history.compare(None, search, None).unwrap().unwrap();
    assert_eq!(compared.before, JobId::from_parts(NOW - 5 * 60_000, 0), "the one before");
}

#[test]
fn only_its_owner_can_read_a_new_history() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");

    History::open(&path).unwrap();

    assert!(hyperscale_system::files::is_private(&path).unwrap());
}

#[test]
fn processes_share_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");
    std::thread::scope(|scope| {
        for first in 0..4 {
            let path = &path;
            scope.spawn(move || {
                let history = History::open(path).unwrap();
                (0..5).for_each(|n| {
                    history.put(&run("shop", first * 5 + n, Verdict::Passed)).unwrap()
                });
            });
        }
    });

    assert_eq!(History::open(&path).unwrap().list(&Query::default()).unwrap().runs.len(), 20);
}

#[test]
fn a_read_only_history_can_be_listed_and_a_corrupt_file_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let path =
        directory.path().join(if cfg!(windows) { "history 50%#.db" } else { "history 50%?.db" });
    History::open(&path).unwrap().put(&run("shop", 1, Verdict::Passed)).unwrap();

    let history = History::open_read_only(&path).unwrap();
    assert_eq!(history.list(&Query::default()).unwrap().runs.len(), 1);
    assert!(history.put(&run("shop", 2, Verdict::Passed)).is_err());

    std::fs::write(&path, "no database, however long this text may become").unwrap();
    let error = History::open(&path).unwrap_err();
    assert!(matches!(error, HistoryError::Broken(_)), "{error:?}");
}

#[test]
fn imported_runs_have_no_age_limit_and_are_not_imported_again() {
    let directory = tempfile::tempdir().unwrap();
    let old = run("shop", 100 * 24 * 60, Verdict::Passed);
    let file = directory.path().join(format!("{}.json", old.summary.job));
    std::fs::write(&file, serde_json::to_vec(&old).unwrap()).unwrap();
    let history = History::in_memory().unwrap();

    assert!(history.import(directory.path()).unwrap().is_empty());

    assert_eq!(history.remove_expired(WallTime(NOW), Retention::DEFAULT).unwrap(), 0);
    let no_room = Retention { bytes: 0, ..Retention::DEFAULT };
    assert_eq!(history.remove_expired(WallTime(NOW), no_room).unwrap(), 1);
    assert!(history.import(directory.path()).unwrap().is_empty());
    assert_eq!(history.result(old.summary.job).unwrap(), None);
    assert!(file.exists());
}

#[test]
fn processes_that_share_a_history_wait_for_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");
    let all = [0, 100, 200, 300].map(|from| (from, History::open(&path).unwrap()));

    std::thread::scope(|threads| {
        for (from, history) in &all {
            threads.spawn(move || {
                for minutes in *from..from + 20 {
                    history.put(&run("shop", minutes, Verdict::Passed)).unwrap();
                    history.remove_expired(WallTime(NOW), Retention::DEFAULT).unwrap();
                }
            });
        }
    });

    assert_eq!(all[0].1.list(&Query::default()).unwrap().counts.total(), 80);
}

#[test]
fn a_reader_without_write_access_sees_what_an_open_history_has_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");
    let (writer, result) = (History::open(&path).unwrap(), run("shop", 1, Verdict::Passed));
    writer.put(&result).unwrap();

    let reader = History::open_read_only(&path).unwrap();

    assert_eq!(reader.result(result.summary.job).unwrap(), Some(result));
}

#[test]
fn a_run_that_was_removed_is_not_fetched_back_unless_it_is_a_baseline() {
    let [own, other] = [(); 2].map(|()| History::in_memory().unwrap());
    let [new, old, baseline] = [1, 90, 120].map(|minutes| {
        let run = run("shop", minutes, Verdict::Passed);
        other.put(&run).unwrap();
        run.summary.job
    });
    let note = AnnotationContent::Note { at_ms: 0, text: "cold".to_owned() };
    for (job, what) in
        [(baseline, AnnotationContent::Baseline { name: "shop".to_owned() }), (old, note)]
    {
        other.annotate(&Annotation { job, by: "ann".into(), at: WallTime(NOW), what }).unwrap();
    }
    let (now, hour) =
        (WallTime(NOW), Retention { age: Duration::from_secs(3_600), ..Retention::DEFAULT });
    let lacking = || own.reconcile(&other.catalog().unwrap(), now, hour).unwrap();

    assert_eq!(lacking(), [baseline, new]);
    let merged = own.merge(&other.archive(|_| true).unwrap(), now, hour).unwrap();

    assert_eq!(merged, Merged { added: 2, known: 0, expired: 1 });
    assert_eq!(lacking(), []);
    assert_eq!(own.notes(old).unwrap(), []);
    assert_eq!(own.baseline("shop").unwrap(), Some(baseline));
    assert_eq!(own.result(new).unwrap(), other.result(new).unwrap());
}

#[test]
fn a_deleted_run_leaves_every_history_and_never_comes_back() {
    let [own, other] = [(); 2].map(|()| History::in_memory().unwrap());
    let [deleted, kept] = [1, 2].map(|minutes| run("shop", minutes, Verdict::Passed));
    let job = deleted.summary.job;
    let mark = |what| Annotation { job, by: "ann".into(), at: WallTime(NOW), what };
    for history in [&own, &other] {
        history.put(&deleted).unwrap();
        history.put(&kept).unwrap();
        history.annotate(&mark(AnnotationContent::Baseline { name: "shop".to_owned() })).unwrap();
    }
    let backup = other.archive(|_| true).unwrap();
    let (now, retention) = (WallTime(NOW), Retention::DEFAULT);

    own.annotate(&mark(AnnotationContent::Deletion)).unwrap();
    assert_eq!(own.reconcile(&other.catalog().unwrap(), now, retention).unwrap(), []);
    other.reconcile(&own.catalog().unwrap(), now, retention).unwrap();

    for history in [&own, &other] {
        history.put(&deleted).unwrap();
        assert_eq!(history.merge(&backup, now, retention).unwrap().added, 0);
        assert_eq!((history.result(job).unwrap(), history.baseline("shop").unwrap()), (None, None));
        assert!(history.result(kept.summary.job).unwrap().is_some());
    }
}

#[test]
fn an_archive_with_a_changed_result_adds_nothing() {
    let json = serde_json::to_string(&filled().archive(|_| true).unwrap()).unwrap();
    let changed: Archive = serde_json::from_str(&json.replacen("4be19c7", "4be19c8", 1)).unwrap();
    let history = History::in_memory().unwrap();

    let merged = history.merge(&changed, WallTime(NOW), Retention::DEFAULT);

    assert!(matches!(merged, Err(HistoryError::Damaged(_))), "{merged:?}");
    assert!(history.list(&Query::default()).unwrap().runs.is_empty());
}

#[test]
fn a_run_gets_the_verdict_that_its_own_client_notes_before_or_after_it() {
    let run = slow_run(1, 40);
    let job = run.summary.job;
    let verdict = ClientVerdict::worse("main.json", "it is slower");
    let typed = AnnotationContent::Verdict { at_ms: 0, verdict };
    let text = "failed by its baseline: worse than main.json: it is slower".to_owned();
    let with_same_words = AnnotationContent::Note { at_ms: 0, text };

    for (by, what, is_first, outcome) in [
        ("ann", &typed, true, RunOutcome::Failed),
        ("ann", &typed, false, RunOutcome::Failed),
        ("ann", &with_same_words, true, RunOutcome::Passed),
        ("ann", &with_same_words, false, RunOutcome::Passed),
        ("bob", &typed, false, RunOutcome::Passed),
    ] {
        let note =
            |by: &str| Annotation { job, by: by.into(), at: WallTime(NOW), what: what.clone() };
        let history = History::in_memory().unwrap();

        if is_first {
            history.annotate(&note(by)).unwrap();
            history.put(&run).unwrap();
        } else {
            history.put(&run).unwrap();
            [(); 2].into_iter().for_each(|()| history.annotate(&note(by)).unwrap());
        }

        assert_eq!(history.run(job).unwrap().unwrap().outcome, outcome);
        let thresholds = history.result(job).unwrap().unwrap().summary.thresholds;
        assert_eq!(thresholds.len(), usize::from(outcome == RunOutcome::Failed), "once");
    }
}

#[test]
fn a_note_that_stood_for_a_verdict_in_version_2_becomes_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history.db");
    let job = JobId::from_parts(NOW, 0);
    let verdict = ClientVerdict::worse("main.json", "it is slower");
    let annotation = |what| Annotation { job, by: "ann".into(), at: WallTime(NOW), what };
    let note = |text: &str| annotation(AnnotationContent::Note { at_ms: 7, text: text.to_owned() });
    let old = History::open(&path).unwrap();
    for text in ["cold cache", &verdict.event_text()] {
        old.annotate(&note(text)).unwrap();
    }
    old.db().execute_batch("DROP TABLE verdicts; PRAGMA user_version = 2").unwrap();

    let migrated = History::open(&path).unwrap();

    let converted = annotation(AnnotationContent::Verdict { at_ms: 7, verdict });
    assert_eq!(migrated.notes(job).unwrap(), [note("cold cache"), converted]);
}

#[test]
fn a_test_has_the_source_of_its_newest_run() {
    let history = History::in_memory().unwrap();

    for (minutes, source) in [(2, "original"), (1, "edited"), (3, "imported")] {
        let mut result = run("shop", minutes, Verdict::Passed);
        result.plan.source = Some(source.to_owned());
        history.put(&result).unwrap();
    }

    let recent = history.recent_test_sources(10).unwrap();
    assert_eq!(
        Vec::from_iter(recent.iter().map(|(name, text, _)| (&**name, &**text))),
        [("shop", "edited")]
    );
}

#[test]
fn a_damaged_run_fails_only_the_comparisons_that_need_it() {
    let history = History::in_memory().unwrap();
    let [damaged, intact, last] = [3, 2, 1].map(|minutes| {
        let result = slow_run(minutes, 25);
        history.put(&result).unwrap();
        result.summary.job
    });

    let damage = "UPDATE results SET json = '' WHERE job = ?1";
    history.db().execute(damage, [damaged.to_string()]).unwrap();

    assert_eq!(history.compare(None, last, None).unwrap().unwrap().before, intact);
    assert!(matches!(history.compare(Some(damaged), last, None), Err(HistoryError::Damaged(_))));
    assert!(matches!(history.compare(None, intact, None), Err(HistoryError::Damaged(_))));
}
