use super::*;

fn summary(verdict: Verdict) -> Summary {
    let mut summary = crate::sample::result().summary;
    summary.thresholds.clear();
    summary.verdict = verdict;
    summary
}

fn not_compared() -> ClientVerdict {
    ClientVerdict::NotCompared { reason: "no baseline".to_owned(), is_alarming: false }
}

#[test]
fn only_the_verdict_of_the_locustfile_ends_the_wait_for_it() {
    for (given, conclusion, is_awaited) in [
        (ClientVerdict::Accepted, Conclusion::Finished, false),
        (ClientVerdict::ExitCode { code: 3 }, Conclusion::MarkedFailed, false),
        (ClientVerdict::MasterLost, Conclusion::Inconclusive, false),
        (not_compared(), Conclusion::Inconclusive, true),
    ] {
        let mut summary = summary(Verdict::NotEvaluated);
        summary.withhold_pass(Some(OwnVerdict::Awaited));

        summary.add_client_verdict(given.clone());

        assert_eq!(
            (summary.conclusion(), summary.awaits_client()),
            (conclusion, is_awaited),
            "{given:?}"
        );
    }
}

#[test]
fn acceptance_does_not_remove_another_doubt() {
    let mut summary = summary(Verdict::Passed);
    summary.withhold_pass(Some(OwnVerdict::Unavailable));

    summary.add_client_verdict(ClientVerdict::Accepted);

    assert_eq!(summary.conclusion(), Conclusion::Inconclusive);
}

#[test]
fn the_order_of_a_locustfile_and_a_baseline_does_not_matter() {
    let of_locustfile =
        [ClientVerdict::Accepted, ClientVerdict::ExitCode { code: 3 }, ClientVerdict::MasterLost];
    let of_baseline = [not_compared(), ClientVerdict::worse("main.json", "it is slower")];

    for job_verdict in [Verdict::Passed, Verdict::Inconclusive, Verdict::Failed] {
        for (first, second) in of_locustfile
            .iter()
            .flat_map(|first| of_baseline.iter().map(move |second| (first, second)))
        {
            let [forward, backward] = [[first, second], [second, first]].map(|verdicts| {
                let mut summary = summary(job_verdict);
                summary.withhold_pass(Some(OwnVerdict::Awaited));
                for verdict in verdicts {
                    summary.add_client_verdict(verdict.clone());
                }
                (summary.conclusion(), summary.inconclusive, summary.thresholds)
            });

            assert_eq!(forward, backward, "{job_verdict:?}, {first:?}, {second:?}");
        }
    }
}

#[test]
fn forgetting_a_comparison_keeps_the_verdict_of_the_script() {
    let mut summary = summary(Verdict::Passed);
    summary.add_client_verdict(ClientVerdict::MarkedFailed);
    summary.add_client_verdict(ClientVerdict::worse("main.json", "it is slower"));
    assert_eq!(summary.conclusion(), Conclusion::Failed);

    summary.forget_comparison();

    assert_eq!((summary.conclusion(), summary.thresholds.len()), (Conclusion::MarkedFailed, 1));
}
