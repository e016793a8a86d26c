//! Tests against nginx, whose rate limiter and access log share none of our assumptions.

use crate::case::{
    Aggregate, Bottleneck, Case, Effect, Fault, Load, Metric, Server, Step, Subject, Target, Test,
    Threshold, Workflow,
};
use crate::dice::Dice;

pub(super) fn draw(dice: &mut Dice) -> Case {
    let vus = dice.integer(4..=8);
    let pause = 0.2;
    let steps = ["home", "search", "pay"].map(Step::get);
    let shop = Workflow::new("shop", Load::iterations(vus, dice.integer(20..=30)), steps.into());
    let thresholds = vec![
        Threshold::new(Metric::Latency, Aggregate::Percentile(95), 1.5),
        Threshold::new(Metric::Failed, Aggregate::Fraction, 0.05),
        Threshold::new(Metric::Status(429), Aggregate::CountBelow, 10_000.0),
    ];

    // The limiter refuses about half of its step's requests, or none.
    let capacity = (f64::from(vus) / pause * dice.pick(&[0.5, 4.0])).round();
    let paths = vec!["search".to_owned()];
    let failure = Fault::new(Effect::Status(dice.pick(&[404, 503])), vec!["pay".to_owned()]);
    let target = Target {
        server: Server::Nginx,
        bottleneck: Some(Bottleneck::Limiter { paths, capacity, burst: vus.into() }),
        faults: dice.chance(0.3).then_some(failure).into_iter().collect(),
        ..Target::default()
    };

    Case {
        test: Test { workflows: vec![Workflow { pause, ..shop }], thresholds, ..Test::default() },
        target,
        subjects: vec![Subject::Verdict, Subject::Waits, Subject::Errors],
        ..Case::default()
    }
}
