use hyperscale_model::Outcome::{Cancelled, Ok, Timeout};
use hyperscale_net::clock;

use super::*;

/// The seconds that four users lose. Besides these calls, each given by its first and its last
/// second, they make a number of calls that take 10 ms.
fn lost_seconds(fast_calls: u32, calls: &[(u64, u64, Outcome)]) -> u64 {
    let origin = clock::now();
    let fast =
        Wait { start: origin, end: origin + Duration::from_millis(10), outcome: Ok, users: 4 };
    let mut detector = HangDetector::default();

    for _ in 0..fast_calls {
        detector.add(0, fast);
    }
    for &(from, to, outcome) in calls {
        let [start, end] = [from, to].map(|second| origin + Duration::from_secs(second));
        detector.add(0, Wait { start, end, outcome, ..fast });
    }

    detector.into_hangs().iter().map(|wait| wait.length().as_secs()).sum()
}

#[test]
fn a_freeze_counts_although_its_calls_succeed() {
    assert_eq!(lost_seconds(100, &[(2, 7, Ok); 4]), 20);
}

#[test]
fn repeated_timeouts_never_become_ordinary() {
    let of_one_user = [(2, 4, Timeout), (4, 6, Timeout), (6, 8, Timeout), (8, 9, Cancelled)];

    assert_eq!(lost_seconds(100, &of_one_user.repeat(4)), 28);
}

#[test]
fn one_slow_user_counts_only_if_its_call_never_ends() {
    assert_eq!(lost_seconds(100, &[(2, 7, Ok)]), 0);
    assert_eq!(lost_seconds(100, &[(2, 7, Cancelled)]), 5);
}

#[test]
fn a_long_tail_is_ordinary_but_does_not_hide_a_freeze() {
    let tail = [(0, 2, Ok), (3, 5, Ok), (6, 8, Ok)].repeat(4);

    assert_eq!(lost_seconds(100, &tail), 0);
    assert_eq!(lost_seconds(100, &[&tail[..], &[(10, 20, Ok); 4]].concat()), 40);
}

#[test]
fn long_polling_is_ordinary_from_its_first_response() {
    assert_eq!(lost_seconds(0, &[(0, 5, Ok), (5, 9, Cancelled)].repeat(4)), 0);
}
