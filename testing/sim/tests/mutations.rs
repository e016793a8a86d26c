//! Checks that every mutation is detected; otherwise, the invariants would prove nothing.

use hyperscale_sim::{Mutation, Options, on_every_core, run};

/// Whether one of these seeds detects the mutation.
fn is_found(mutation: Mutation, seeds: impl Iterator<Item = u64>) -> bool {
    let kind = mutation.kind();
    let falls = mutation.needs_takeovers();
    let mutation = Some(mutation);
    let options = Options { kind, faults: true, falls, mutation, ..Options::default() };

    let expected = mutation.and_then(expected_invariant);
    seeds
        .filter_map(|seed| run(seed, &options).violation)
        .any(|violation| expected.is_none() || violation.invariant() == expected)
}

/// The invariant that must detect a mutation; `None` if any may.
const fn expected_invariant(mutation: Mutation) -> Option<&'static str> {
    Some(match mutation {
        Mutation::ObeyAfterRefusal => "INV-11",
        Mutation::ForgetSurvivors => "LIV-1",
        Mutation::RefuseTakeovers => "LIV-2",
        Mutation::IgnoreCapabilities => "LIV-3",
        Mutation::DrainAtOnce => "LIV-4",
        Mutation::SkipTeardown => "LIV-5",
        Mutation::ForgetSetupData => "DAG-05",
        Mutation::RunWithoutGates => "LIV-6",
        Mutation::BlameNeighbor => "GAP-1",
        Mutation::ShortenGaps | Mutation::StretchGaps => "GAP-2",
        Mutation::KeepLastVu => "DIR-1",
        Mutation::DoubleDirectedGaps => "DIR-2",
        Mutation::AwaitDirector => "DIR-3",
        _ => return None,
    })
}

/// A seed known to detect the mutation, which is tried first; 0 if nearly every seed does. `None`
/// if random faults are not enough: tests in `src/directed/` cover those.
const fn hint(mutation: Mutation) -> Option<u64> {
    Some(match mutation {
        Mutation::LoseCancel
        | Mutation::AwaitSilent
        | Mutation::ForgetUnheard
        | Mutation::ChangeUnsettled
        | Mutation::FetchNothing
        | Mutation::ForgetWitness
        | Mutation::KeepJobs
        | Mutation::SplitEarly
        | Mutation::IgnoreAllowance
        | Mutation::KeepCores
        | Mutation::HideStalls
        | Mutation::FakeProgress
        | Mutation::ShedLeases
        | Mutation::HoardWindows
        | Mutation::TrustClosedLinks
        | Mutation::TrustCopiedIdentity
        | Mutation::KeepDraws
        | Mutation::KeepStocks
        | Mutation::AwaitLostLedger
        | Mutation::RaiseTooFar => return None,
        Mutation::ForgetBlobs | Mutation::EarlyCompletion => 0,
        Mutation::EarlyRedispatch
        | Mutation::CountDuplicates
        | Mutation::ReleaseTwice
        | Mutation::ForgetNobody
        | Mutation::SkipBarrier
        | Mutation::ForgetSteering
        | Mutation::ForgetMissing
        | Mutation::ForgetCopies
        | Mutation::ProgressByFence => 1,
        Mutation::ForgetGaps => 2,
        Mutation::EndWhenScarce => 47,
        Mutation::OldSteering
        | Mutation::IgnoreLeadershipLoss
        | Mutation::StretchLease
        | Mutation::OutliveStops => 3,
        Mutation::AcceptLowerFence | Mutation::SentProbeIsLife | Mutation::WaitAlone => 5,
        Mutation::LoseWrites | Mutation::LoseCheckpoints | Mutation::LoseChanges => 7,
        Mutation::ServeUnconfirmed | Mutation::DrawAgain | Mutation::RelieveEarly => 8,
        Mutation::StartEmpty => 9,
        Mutation::ForgetLostRows | Mutation::RecomputeContext | Mutation::IgnoreLease => 17,
        Mutation::DropResult => 65,
        Mutation::ForgetAbort => 114,
        Mutation::RepeatIterations => 153,
        Mutation::SkipTeardown => 2,
        Mutation::ObeyAfterRefusal | Mutation::ForgetSurvivors | Mutation::RefuseTakeovers => 5,
        Mutation::IgnoreCapabilities
        | Mutation::BlameNeighbor
        | Mutation::ShortenGaps
        | Mutation::StretchGaps => 8,
        Mutation::RunWithoutGates => 38,
        Mutation::DrainAtOnce => 79,
        Mutation::ForgetSetupData => 269,
        Mutation::KeepLastVu => 0,
        Mutation::DoubleDirectedGaps => 4,
        Mutation::AwaitDirector => 30,
        Mutation::IgnoreScope => 67_202,
        Mutation::IgnorePeak => 676_690,
        Mutation::IgnoreLostRequests => 1_078_128,
        Mutation::IgnoreUnanswered => 4_090,
        Mutation::ForgetLeftOut => 6_694,
    })
}

#[test]
fn chs_03_each_broken_rule_is_found() {
    on_every_core(Mutation::ALL.iter(), |&mutation| {
        let Some(first) = hint(mutation) else { return };
        let seeds = std::iter::once(first).chain(0..200);
        assert!(is_found(mutation, seeds), "no seed detects `{mutation}`");
    });
}
