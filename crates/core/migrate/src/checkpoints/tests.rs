use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    Account, AccountInputs, AttemptProgress, Histogram, JobSeries, LoadCause, LoadMeasure, Point,
    Scraped, Stats,
};
use hyperscale_model::{
    AttemptId, AttemptNumber, DeltaSeq, JobId, PartIndex, ShardId, WorkflowIndex,
};
use serde_json::json;

use super::*;

fn attempt(workflow: u16, number: u32) -> AttemptId {
    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: PartIndex(0),
        workflow: WorkflowIndex(workflow),
        shard: Default::default(),
    };
    AttemptId { shard, number: AttemptNumber(number) }
}

/// The account of the first workflow, from a checkpoint with two attempts and no accounts.
fn converted_account(second: AttemptId) -> Account {
    let mut source = AttemptProgress { iterations: 2, ..AttemptProgress::default() };
    source.watermark.arrive(DeltaSeq(1));
    let mut sources =
        untyped(&BTreeMap::from([(attempt(0, 1), &source), (second, &source)])).unwrap();
    sources.members().into_iter().for_each(|source| drop(source.take("reported")));
    let totals =
        Stats::<Histogram> { iterations_cut: 3, dropped: 5, dropped_late: 1, ..Stats::default() };
    let totals = untyped(&BTreeMap::from([(PartIndex(0), totals)])).unwrap();
    let mut statistics = record([("sources", sources), ("totals", totals)]);

    // A second conversion must change nothing.
    for _ in 0..2 {
        accounts::convert(&mut statistics).unwrap();
    }

    let sources: BTreeMap<AttemptId, AttemptProgress> = typed(&statistics["sources"]).unwrap();
    let own = sources.iter().filter(|(id, _)| id.shard.workflow == WorkflowIndex(0));
    let inputs = AccountInputs {
        measure: LoadMeasure::Iterations,
        planned: 12,
        attempts: own.map(|(id, source)| ((0, id.number.0), &source.reported)).collect(),
        interruptions: Vec::new(),
        remainder_cause: LoadCause::Unexplained,
    };
    Account::of(&inputs).0
}

#[test]
fn interrupted_and_dropped_iterations_are_counted_once() {
    let account = converted_account(attempt(0, 2));

    assert_eq!((account.done, account.cut, account.iterations), (4, 3, 7));
    assert_eq!(account.missing, [(LoadCause::NoFreeVu, 4), (LoadCause::GeneratorLate, 1)]);
}

#[test]
fn totals_of_several_workflows_go_to_none_of_them() {
    let account = converted_account(attempt(1, 2));

    assert_eq!((account.cut, account.missing), (0, vec![(LoadCause::EarlierRelease, 10)]));
}

#[test]
fn numbered_points_get_the_times_of_their_tier() {
    let seconds = |count| untyped(&Duration::from_secs(count)).unwrap();
    let tier = |number: u32| untyped(&BTreeMap::from([(number, Point::default())])).unwrap();
    let tiers = Value::Array(vec![tier(70), record([]), tier(2)]);
    let series = record([("window", seconds(1)), ("newest", seconds(71)), ("tiers", tiers)]);
    let mut statistics = record([("series", series)]);

    series::convert(&mut statistics).unwrap();

    let series: JobSeries = typed(&statistics["over_time"]).unwrap();
    let points = &untyped(series.all()).unwrap()["points"];
    let times: Vec<(Duration, Duration, Point)> = typed(points).unwrap();
    let times: Vec<_> =
        times.iter().map(|(at, length, _)| (at.as_secs(), length.as_secs())).collect();
    assert_eq!(times, [(20, 10), (70, 1)]);
}

#[test]
fn scraped_series_without_a_server_are_kept() {
    let stored = json!({ "halvings": 0, "series": { "a": [[4.0, 2], [0.0, 0]] }, "problems": [] });
    let mut scraped = untyped(&stored).unwrap();

    convert_scraped(&mut scraped);

    let scraped: Scraped = typed(&scraped).unwrap();
    assert_eq!(scraped.values().unwrap().series["a"], [Some(2.0), None]);
}

#[test]
fn the_requests_of_a_tally_move_into_one_field() {
    let tally = json!({ "counts": { "requests": 7 }, "meter": {}, "cpu": {} });
    let mut workers = untyped(&json!({ "unidentified": { "total": tally } })).unwrap();

    convert_tallies(&mut workers);

    assert_eq!(workers["unidentified"]["total"]["ended"]["counts"]["requests"], 7.into());
}
