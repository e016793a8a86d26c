//! How far ahead a worker leases a fixed number of iterations, with quick and slow leaders.

use super::*;

const STEP_MS: u64 = 10;
/// The draws of `assignment` begin here.
const FIRST_DRAW: u64 = 100;

/// A worker whose VUs want one iteration in each step, and a leader that commits one lease at a time.
struct IterationBench {
    bench: Bench,
    elapsed_ms: u64,
    lease_end: u64,
    /// The time at which the leader will grant a lease, and the end of that lease.
    pending_commit: Option<(u64, u64)>,
}

#[derive(Debug, Default)]
struct Observed {
    waited_ms: u64,
    /// The most iterations that a crash of the worker could have lost.
    most_unused: u64,
}

impl IterationBench {
    fn with_vus(vus: u32) -> Self {
        let mut plan = plan();
        plan.workflows[0].load = Load::PerVuIterations {
            vus,
            iterations: 1_000_000,
            max_duration: Duration::from_secs(600),
        };

        let mut bench = Bench::new();
        bench.run_plan(&plan, 1);
        Self { bench, elapsed_ms: 0, lease_end: assignment(1, 1).rows.until, pending_commit: None }
    }

    fn run(&mut self, seconds: u64, commit_ms: u64) -> Observed {
        let mut observed = Observed::default();
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.elapsed_ms += STEP_MS;
            let mut outputs = self.bench.at(self.elapsed_ms);
            outputs.extend(self.grant_committed_lease());

            let unused = self.lease_end - FIRST_DRAW - self.bench.draws_made;
            observed.most_unused = observed.most_unused.max(unused);
            if unused > 0 {
                self.bench.draws_made += 1;
            } else {
                observed.waited_ms += STEP_MS;
                let draws_made = self.bench.draws_made;
                let wanted = EngineEvent::RowsWanted { attempt: attempt(1), draws_made };
                outputs.extend(self.bench.input(Input::Engine(wanted)));
            }

            if self.elapsed_ms.is_multiple_of(1_000) {
                outputs.extend(self.bench.grant());
                outputs.extend(self.bench.window(attempt(1), self.elapsed_ms / 1_000 - 1));
            }
            if let Some((_, wanted)) = rows_reported(&outputs)
                && wanted > self.lease_end
            {
                self.pending_commit.get_or_insert((self.elapsed_ms + commit_ms, wanted));
            }
        }
        observed
    }

    /// Uses up each lease at once. Returns the number of grants that `iterations` have needed.
    fn grants_for_burst(&mut self, iterations: u64) -> u32 {
        let mut grants = 0;
        while self.lease_end < FIRST_DRAW + iterations {
            let draws_made = self.lease_end - FIRST_DRAW;
            let wanted = EngineEvent::RowsWanted { attempt: attempt(1), draws_made };
            (_, self.lease_end) = rows_reported(&self.bench.input(Input::Engine(wanted))).unwrap();

            self.bench.receive(lease_rows(self.lease_end));
            grants += 1;
        }
        grants
    }

    fn grant_committed_lease(&mut self) -> Vec<Output> {
        let committed = self.pending_commit.take_if(|(at, _)| *at <= self.elapsed_ms);
        let Some((_, until)) = committed else { return Vec::new() };

        self.lease_end = until;
        self.bench.receive(lease_rows(until))
    }
}

/// The iterations that begin in a period, including both of its ends.
const fn iterations_in(millis: u64) -> u64 {
    millis / STEP_MS + 1
}

#[test]
fn vus_do_not_keep_waiting_for_a_slow_leader() {
    for vus in [4, 40] {
        for commit_ms in [10, 200, 400, 600, 800, 1_000, 1_500, 2_000] {
            let mut bench = IterationBench::with_vus(vus);
            bench.run(20, commit_ms);

            let observed = bench.run(30, commit_ms);

            assert_eq!(observed.waited_ms, 0, "{vus} VUs, and commits of {commit_ms} ms");
        }
    }
}

#[test]
fn a_quick_leader_leases_iterations_for_only_one_and_a_half_windows() {
    let mut bench = IterationBench::with_vus(40);
    bench.run(5, 200);

    let observed = bench.run(10, 200);

    assert!(observed.most_unused <= iterations_in(1_500), "{observed:?}");
}

#[test]
fn a_fast_load_reaches_its_speed_with_few_grants() {
    let grants = IterationBench::with_vus(8).grants_for_burst(3_000);

    assert!(grants <= 8, "{grants} grants");
}

#[test]
fn vus_that_start_together_do_not_lease_many_iterations_each() {
    let mut bench = IterationBench::with_vus(1_000);

    bench.grants_for_burst(1_000);

    assert!(bench.lease_end - FIRST_DRAW <= 1_500, "{}", bench.lease_end);
}

#[test]
fn leases_stay_bounded_after_an_outage_and_then_shrink_again() {
    let mut bench = IterationBench::with_vus(40);
    bench.run(5, 10);
    bench.run(1, 30_000);
    bench.run(29, 10);

    let after_the_outage = bench.run(15, 10);
    let later = bench.run(10, 10);

    assert!(after_the_outage.most_unused <= iterations_in(6_000), "{after_the_outage:?}");
    assert!(later.most_unused <= iterations_in(1_500), "{later:?}");
    assert_eq!(later.waited_ms, 0);
}
