//! Jobs that wait for cores.
//!
//! `scenario` takes the number of gates first, `datacenter` the number of managers and the cores of
//! each worker, and `world` a seed and an optional deliberate bug. A *part* is what one datacenter
//! runs of a job. `world.delivered` has each message's arrival time, sender, and receiver.

use hyperscale_model::JobId;
use hyperscale_wire::StopReason;
use hyperscale_wire::{GateToManager, ManagerToGate, ManagerToWorker, Message};

use super::*;

/// A job of one datacenter that takes two cores.
///
/// Its name is `test-{number}`, and both times are in seconds.
fn wide(number: usize, submit_at: u64, length: u64) -> Test {
    let mut test = test(number, submit_at, users(4, seconds(length)));
    test.plan.workflows[0].cores = Some(2);
    test.plan.run.datacenters = Datacenters::Choose(1);
    test.plan.run.deadline = seconds(600);
    test
}

/// Runs at least to the second `until`, then until the client is done.
#[track_caller]
fn run_and_finish(world: &mut World, until: u64) -> BTreeMap<String, JobOutcome> {
    world.run_until(at(until));
    assert_eq!(world.violation(), None);
    world.finish()
}

/// A job's predicted waits for cores, and its actual start.
#[derive(Debug, Default)]
struct Forecast {
    /// The time of each prediction, and the predicted wait.
    waits: Vec<(Time, Duration)>,
    /// The start time of each attempt.
    begun: Vec<Time>,
}

/// The forecasts of all jobs, in order of submission.
fn forecasts(world: &World) -> BTreeMap<JobId, Forecast> {
    let mut all: BTreeMap<JobId, Forecast> = BTreeMap::new();
    // A manager repeats a start until the worker reports the attempt as running.
    let mut started = BTreeSet::new();
    for (at, _, _, message) in &world.delivered {
        match message {
            Message::ManagerToGate(ManagerToGate::PartReport(report)) => {
                if let Some(wait) = report.wait {
                    all.entry(report.part.job).or_default().waits.push((*at, wait));
                }
            }
            Message::ManagerToWorker(ManagerToWorker::StartAttempt { attempt, .. })
                if started.insert(*attempt) =>
            {
                let job = attempt.shard.job;
                all.entry(job).or_default().begun.push(*at);
            }
            _ => {}
        }
    }
    all
}

#[test]
fn dsp_07_a_waiting_job_gets_its_cores_at_the_predicted_time() {
    let jobs = vec![wide(0, 5, 50), wide(1, 8, 40), wide(2, 11, 10)];
    let mut world = world(scenario(1, vec![datacenter(1, &[2])], jobs), 1, None);
    let outcome = run_and_finish(&mut world, 115);
    assert!(outcome.values().all(|outcome| outcome.status == "completed"), "{outcome:?}");

    let forecasts = forecasts(&world);
    let waited: Vec<&Forecast> =
        forecasts.values().filter(|forecast| !forecast.waits.is_empty()).collect();
    assert_eq!(waited.len(), 2, "the first job got its cores immediately");
    for Forecast { waits, begun } in waited {
        assert!(waits.len() > 30, "every report includes the expected wait");
        let begun = *begun.first().unwrap();
        for &(at, wait) in waits {
            let error = (at + wait).since(begun).max(begun.since(at + wait));
            assert!(
                error <= seconds(5),
                "at {at} the expected wait was {wait:?}, but the job started at {begun}"
            );
        }
    }
}

#[test]
fn dsp_07_a_waiting_job_moves_to_free_cores_and_counts_once() {
    // Two long jobs fill both datacenters, so the short jobs wait. Canceling the first job frees
    // its datacenter much earlier than predicted.
    let mut jobs = vec![wide(0, 4, 200), wide(1, 7, 200), wide(2, 12, 10), wide(3, 18, 10)];
    jobs[0].cancel = Some(crate::scenario::jobs::Cancel {
        after: seconds(30),
        // An empty list cancels the whole job. `after` counts from its submission.
        workflows: Vec::new(),
        mode: hyperscale_wire::StopMode::Graceful,
    });
    let datacenters = vec![datacenter(1, &[2]), datacenter(1, &[2])];
    let mut world = world(scenario(3, datacenters, jobs), 2, None);
    world.run_until(at(100));
    assert_eq!(world.violation(), None);

    // With `Returned`, a gate takes back a waiting part that another datacenter can run sooner.
    let asked_back: BTreeSet<(NodeId, JobId)> = (world.delivered.iter())
        .filter_map(|(_, _, to, message)| match message {
            Message::GateToManager(GateToManager::StopPart {
                part,
                reason: StopReason::Returned,
                ..
            }) => Some((*to, part.job)),
            _ => None,
        })
        .collect();
    assert!(!asked_back.is_empty(), "nothing was moved");
    let outcome = run_and_finish(&mut world, 215);
    for name in ["test-2", "test-3"] {
        let outcome = &outcome[name];
        assert_eq!((outcome.status.as_str(), outcome.partial), ("completed", false), "{name}");
    }
    let begun = forecasts(&world);
    for (_, job) in asked_back {
        assert_eq!(begun[&job].begun.len(), 1, "the job started once");
        assert!(begun[&job].begun[0] < at(100), "the job started long before the other job ended");
    }
}
