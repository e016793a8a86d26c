//! The command line of the simulator. It runs seeds, or measures how many detect each mutation.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command line")]
#![expect(clippy::disallowed_methods, reason = "its own speed is measured")]

use std::collections::{BTreeMap, BTreeSet};
use std::num::{ParseFloatError, ParseIntError};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use hyperscale_sim::{
    Kind, Mutation, Options, Outcome, UnknownMutation, fault_names, on_every_core, run, shrink,
};

const USAGE: &str = "usage: hyperscale-sim [--seeds FROM..TO] [--minutes M] [--world NAME] \
                     [--falls] [--no-faults] [--mutation NAME] [--trace] [--shrink] [--calm SECOND] \
                     [--without KINDS] [--skip BITS]
       hyperscale-sim --mutations [--seeds FROM..TO] [--world NAME | --mutation NAME]";

/// Number of seeds that the summary lists for each violated invariant.
const SEEDS_SHOWN: usize = 10;

struct Arguments {
    /// `None` selects the fixed seeds of the world.
    seeds: Option<Range<u64>>,
    /// The world that `--world` has named.
    world: Option<Kind>,
    /// No seed starts after this much real time.
    limit: Option<Duration>,
    options: Options,
    shrinks_failures: bool,
    tries_mutations: bool,
}

impl Arguments {
    fn seeds_of(&self, world: Kind) -> Range<u64> {
        self.seeds.clone().unwrap_or(world.fixed_seeds())
    }
}

#[derive(Debug, thiserror::Error)]
enum ArgumentError {
    #[error("{flag} requires a value\n{USAGE}")]
    MissingValue { flag: String },
    #[error("unknown flag `{flag}`\n{USAGE}")]
    UnknownFlag { flag: String },
    #[error("unknown world `{name}`; use one of: {}", Kind::ALL.map(Kind::as_str).join(", "))]
    UnknownWorld { name: String },
    #[error("unknown fault `{name}`; use one of: {}", fault_names().join(", "))]
    UnknownFault { name: String },
    #[error(transparent)]
    UnknownMutation(#[from] UnknownMutation),
    #[error("invalid seed range `{text}`; write a range such as 0..200")]
    InvalidSeeds { text: String },
    #[error("--minutes: {0}")]
    InvalidMinutes(#[source] ParseFloatError),
    #[error("--calm: {0}")]
    InvalidCalm(#[source] ParseIntError),
    #[error("--skip: {0}")]
    InvalidSkip(#[source] ParseIntError),
}

fn main() -> ExitCode {
    match parse_arguments(std::env::args().skip(1)) {
        Ok(arguments) if arguments.tries_mutations => try_mutations(&arguments),
        Ok(arguments) => sweep(&arguments),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn parse_arguments(mut words: impl Iterator<Item = String>) -> Result<Arguments, ArgumentError> {
    let mut seeds = None;
    let mut world = None;
    let mut limit = None;
    let mut shrinks_failures = false;
    let mut tries_mutations = false;
    let mut options = Options { faults: true, ..Options::default() };

    while let Some(flag) = words.next() {
        let mut value =
            || words.next().ok_or_else(|| ArgumentError::MissingValue { flag: flag.clone() });
        match flag.as_str() {
            "--seeds" => seeds = Some(parse_seeds(&value()?)?),
            "--minutes" => {
                let minutes: f64 = value()?.parse().map_err(ArgumentError::InvalidMinutes)?;
                limit = Some(Duration::from_secs_f64(minutes.clamp(0.0, 1e6) * 60.0));
            }
            "--world" => world = Some(parse_world(value()?)?),
            "--mutation" => options.mutation = Some(value()?.parse()?),
            // This crashes leaders and job owners periodically, in addition to other faults.
            "--falls" => options.falls = true,
            "--no-faults" => options.faults = false,
            // `--shrink` prints the next three flags: the second at which faults end, the kinds of
            // fault to leave out, and a bit mask of single faults to skip, in order of occurrence.
            "--calm" => options.calm = Some(value()?.parse().map_err(ArgumentError::InvalidCalm)?),
            "--without" => options.without |= parse_fault_mask(&value()?)?,
            "--skip" => {
                options.skip =
                    u128::from_str_radix(&value()?, 16).map_err(ArgumentError::InvalidSkip)?;
            }
            "--shrink" => shrinks_failures = true,
            "--mutations" => tries_mutations = true,
            "--trace" => options.trace = true,
            _ => return Err(ArgumentError::UnknownFlag { flag }),
        }
    }

    options.kind = world.unwrap_or_default();
    Ok(Arguments { seeds, world, limit, options, shrinks_failures, tries_mutations })
}

fn parse_world(name: String) -> Result<Kind, ArgumentError> {
    let known = Kind::ALL.into_iter().find(|kind| kind.as_str() == name);
    known.ok_or(ArgumentError::UnknownWorld { name })
}

/// Converts comma-separated kinds of fault to the bits of [`Options::without`].
fn parse_fault_mask(names: &str) -> Result<u32, ArgumentError> {
    let mut mask = 0;
    for name in names.split(',') {
        let Some(bit) = fault_names().iter().position(|known| *known == name) else {
            return Err(ArgumentError::UnknownFault { name: name.to_owned() });
        };
        mask |= 1 << bit;
    }
    Ok(mask)
}

fn parse_seeds(text: &str) -> Result<Range<u64>, ArgumentError> {
    let wrong = || ArgumentError::InvalidSeeds { text: text.to_owned() };
    let (from, to) = text.split_once("..").ok_or_else(wrong)?;
    match (from.parse(), to.parse()) {
        (Ok(from), Ok(to)) => Ok(from..to),
        _ => Err(wrong()),
    }
}

/// Injects each selected mutation in turn, and prints the fraction of seeds that detect it.
fn try_mutations(arguments: &Arguments) -> ExitCode {
    let selected = Mutation::ALL.iter().copied().filter(|&mutation| {
        arguments.options.mutation.is_none_or(|named| named == mutation)
            && arguments.world.is_none_or(|named| named == mutation.kind())
    });

    let mut undetected = 0;
    for mutation in selected {
        let world = mutation.kind();
        let rate = mutation.detection_rate(arguments.seeds_of(world));
        println!("{:<24}{:<12}{rate}", mutation.as_str(), world.as_str());
        undetected += usize::from(rate.detecting == 0);
    }

    println!("undetected={undetected}");
    ExitCode::from(u8::from(undetected > 0))
}

#[derive(Default)]
struct SweepTotals {
    seeds: u64,
    /// The seeds that violate each invariant.
    violations: BTreeMap<String, BTreeSet<u64>>,
    simulated: Duration,
    /// The number of twin runs with each ending.
    twins: BTreeMap<String, u64>,
}

/// Runs the seeds until the time limit, and prints each violation and the totals.
fn sweep(arguments: &Arguments) -> ExitCode {
    let start = Instant::now();
    let totals = Mutex::new(SweepTotals::default());
    let run_seed = |seed| {
        let outcome = run_and_report(seed, arguments);
        let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals.seeds += 1;
        if let Some(violation) = &outcome.violation {
            let invariant = violation.invariant().unwrap_or("other rules");
            totals.violations.entry(invariant.to_owned()).or_default().insert(seed);
        }
        totals.simulated += outcome.virtual_time;
        // Twin runs run a test with and without faults. This counts how their verdicts compare.
        if let Some(twins) = outcome.twins {
            *totals.twins.entry(twins.to_string()).or_default() += 1;
        }
    };

    let is_time_left = |_: &u64| arguments.limit.is_none_or(|limit| start.elapsed() < limit);
    let seeds = arguments.seeds_of(arguments.options.kind).take_while(is_time_left);
    if arguments.options.trace {
        // Run the seeds one at a time, so that their traces do not interleave.
        seeds.for_each(run_seed);
    } else {
        on_every_core(seeds, run_seed);
    }

    let SweepTotals { seeds, violations, simulated, twins } =
        totals.into_inner().unwrap_or_else(PoisonError::into_inner);
    twins.iter().for_each(|(ending, count)| println!("{count:>6} {ending}"));
    for (invariant, seeds) in &violations {
        let first: Vec<_> = seeds.iter().take(SEEDS_SHOWN).collect();
        println!("{:>6} violations of {invariant}, first in the seeds {first:?}", seeds.len());
    }

    let violations: usize = violations.values().map(BTreeSet::len).sum();
    let total = simulated.as_secs();
    let speed = simulated.as_secs_f64() / start.elapsed().as_secs_f64().max(1e-9);
    println!(
        "seeds={seeds} violations={violations} virtual_seconds={total} \
         virtual_seconds_per_second={speed:.0}"
    );
    ExitCode::from(u8::from(violations > 0))
}

fn run_and_report(seed: u64, arguments: &Arguments) -> Outcome {
    let outcome = run(seed, &arguments.options);
    if let Some(violation) = &outcome.violation {
        println!("{violation}");
        if arguments.shrinks_failures {
            let shrunk = run(seed, &shrink(seed, &arguments.options));
            shrunk.violation.iter().for_each(|violation| println!("shrunk: {violation}"));
        }
    }
    if arguments.options.trace {
        println!("trace={:016x}", outcome.trace);
    }
    outcome
}
