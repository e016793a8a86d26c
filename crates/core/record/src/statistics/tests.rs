use hyperscale_metrics::{Delta, StepIndex, WindowStats};
use hyperscale_model::{AttemptNumber, JobId, Outcome, ShardId};
use hyperscale_wire::{decode_value, encode_value};

use super::*;

impl Statistics {
    fn add_delta(&mut self, delta: &Delta) -> bool {
        self.add(&Batch::from(delta))
    }
}

fn delta(seq: u64) -> Delta {
    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: PartIndex(0),
        workflow: Default::default(),
        shard: Default::default(),
    };
    Delta {
        attempt: AttemptId { shard, number: AttemptNumber(1) },
        seq: DeltaSeq(seq),
        window: seq - 1,
        span: 1,
        stats: WindowStats {
            stats: Stats { iterations: 2, ..Stats::default() },
            ..WindowStats::default()
        },
    }
}

fn after_first_delta(attempt: AttemptId) -> StoredProgress {
    StoredProgress { attempt, through: DeltaSeq(1), iterations: 2, until: Duration::from_secs(1) }
}

#[test]
fn a_batch_with_one_counted_delta_is_refused_whole_and_counts_when_merged_anew() {
    let mut statistics = Statistics::new(Duration::from_secs(1));
    let (counted, mut new) = (delta(1), delta(1));
    new.attempt.shard.shard.0 = 1;
    assert!(statistics.add_delta(&counted));
    let mixed = Batch::merge(&counted, &[&new], 64);

    assert!(!statistics.add(&mixed));
    assert_eq!(statistics.merged().iterations, 2);
    assert_eq!(
        statistics.watermarks_after_refusal(&mixed),
        Some(vec![(counted.attempt, DeltaSeq(1))])
    );

    assert!(statistics.add_delta(&new));
    assert_eq!(statistics.merged().iterations, 4);
    assert_eq!(statistics.watermarks_after_refusal(&mixed), None, "a duplicate needs no response");
}

#[test]
fn sta_01_live_metrics_cover_only_complete_windows() {
    let second = Duration::from_secs(1);
    let mut statistics = Statistics::new(second);
    let far = |seq| {
        let mut delta = delta(seq);
        delta.attempt.shard.part = PartIndex(1);
        delta
    };
    for seq in 1..=4 {
        statistics.add_delta(&delta(seq));
    }
    (1..=3).for_each(|seq| assert!(statistics.add_delta(&far(seq))));

    let until = statistics.complete_until();
    assert_eq!(until, second * 3, "the other datacenter is a window behind");
    assert_eq!(statistics.series().between(until - second, until).iterations, 4);

    (5..=9).for_each(|seq| assert!(statistics.add_delta(&delta(seq))));
    assert_eq!(statistics.complete_until(), second * 9, "it is not waited for any longer");
}

#[test]
fn sta_05_an_inquiry_is_answered_only_by_a_checkpoint() {
    let mut statistics = Statistics::new(Duration::from_secs(1));
    let attempt = delta(1).attempt;
    assert!(statistics.inquire(attempt), "nothing was counted: that can be said at once");
    statistics.add_delta(&delta(1));
    statistics.take_acknowledgments();
    statistics.is_dirty = false;

    let is_nothing = statistics.inquire(attempt);

    assert!(!is_nothing && statistics.is_dirty, "a checkpoint must come first");
    let again = statistics.take_acknowledgments();
    assert_eq!(again, [after_first_delta(attempt)]);
}

#[test]
fn a_window_within_a_longer_delta_belongs_to_the_start_of_that_delta() {
    let mut statistics = Statistics::new(Duration::from_secs(1));

    statistics.add_delta(&Delta { span: 2, ..delta(1) });

    let first_windows =
        [0, 1, 2, 9].map(|from| statistics.first_own_window(from, &(&delta(3)).into()));
    assert_eq!(first_windows, [0, 2, 2, 9]);
}

#[test]
fn errors_survive_a_takeover_and_are_downsampled_like_the_series() {
    use hyperscale_metrics::{ErrorCause, ErrorGroup, ErrorRow};

    let failing = |seq: u64| {
        let group = ErrorGroup { step: StepIndex(0), part: None, outcome: Outcome::Reset };
        let cause = ErrorCause::named("closed");
        let mut failed = delta(seq);
        failed.stats.errors.add(ErrorRow::single(group, cause, None, seq - 1, seq * 1_000));
        failed
    };
    let mut statistics = Statistics::new(Duration::from_secs(1));
    for seq in 1..=700 {
        statistics.add_delta(&failing(seq));
    }

    let mut restored: Statistics = decode_value(&encode_value(&statistics).unwrap()).unwrap();
    restored.add_delta(&failing(700));
    restored.add_delta(&failing(701));

    let row = &restored.errors.table().rows()[0];
    assert_eq!(row.occurrences_since(0).count, 701);
    assert_eq!(row.occurrences_since(5).count, 691, "the oldest points span 10 s");
    assert_eq!(row.occurrences_since(695).count, 6);
}

#[test]
fn saved_rows_survive_a_takeover_and_are_never_duplicated() {
    use hyperscale_metrics::{RowBatch, RowDestination};

    let saving = |seq: u64| {
        let empty = RowBatch::new(RowDestination::Values("ids.csv".to_owned()));
        let mut sent = delta(seq);
        sent.stats.saved_rows.push(RowBatch { lines: format!("[{seq}]\n"), ..empty });
        sent
    };
    let mut statistics = Statistics::new(Duration::from_secs(1));
    statistics.add_delta(&saving(1));

    let mut restored: Statistics = decode_value(&encode_value(&statistics).unwrap()).unwrap();
    for seq in [1, 3, 2, 2, 3] {
        restored.add_delta(&saving(seq));
    }

    assert_eq!(restored.saved_rows.batches()[0].lines, "[1]\n[2]\n[3]\n");
}

#[test]
fn a_checkpoint_remembers_what_was_counted() {
    let mut statistics = Statistics::new(Duration::from_secs(1));
    statistics.add_delta(&delta(1));
    statistics.add_delta(&delta(2));

    let bytes = encode_value(&statistics).unwrap();
    let mut restored: Statistics = decode_value(&bytes).unwrap();
    restored.add_delta(&delta(2));

    assert_eq!(restored.merged().iterations, 4);
}

#[test]
fn later_pieces_of_a_split_window_keep_its_vus() {
    let second = Duration::from_secs(1);
    let mut statistics = Statistics::new(second);
    let mut first_piece = delta(1);
    first_piece.stats.vus = 40;
    let second_piece = Delta { window: 0, ..delta(2) };
    let mut last_window = Delta { window: 0, ..delta(3) };
    last_window.stats.is_last = true;

    assert!(statistics.add_delta(&first_piece));
    assert!(statistics.add_delta(&second_piece));
    assert_eq!(statistics.vus(second), 40);

    assert!(statistics.add_delta(&last_window));
    assert_eq!(statistics.vus(second), 0, "the last window has its own count");
}

#[test]
fn sta_04_deltas_after_a_missing_one_are_not_counted() {
    let mut statistics = Statistics::new(Duration::from_secs(1));

    statistics.add_delta(&delta(1));
    statistics.add_delta(&delta(3));

    let attempt = delta(1).attempt;
    let acknowledged = statistics.take_acknowledgments();
    assert_eq!(acknowledged, [after_first_delta(attempt)]);
    assert_eq!(statistics.merged().iterations, 2);
}
