//! Generated tests under faults. The load account, the verdict, and the use of data rows are
//! checked against the target's log.
//!
//! `HYPERSCALE_CASES=0..300` selects the seeds, and `HYPERSCALE_CASES_AT_ONCE` how many run at a
//! time.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hyperscale_model::SplitMix;
use hyperscale_testkit::{
    Ended, LEASE, Link, LinkState, Recorder, SmallCluster, StallWatch, World, adds_up, http,
    missing, pass,
};
use rustix::process::Signal;
use serde_json::Value;

const VUS: u64 = 6;
/// VUs of arrival rates: enough, unless the target stalls.
const VUS_MAX: u64 = 30;
/// The pause within each iteration, less the precision of a timer.
const PAUSE: Duration = Duration::from_millis(195);
const STALL: Duration = Duration::from_millis(2_500);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Load {
    Rate,
    Poisson,
    RampingRate,
    Vus,
    RampingVus,
    PerVu,
    Total,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Data {
    /// A k6 script with `setup()`, whose VUs pick accounts by their numbers.
    Script,
    None,
    /// A row for each VU, with this `pick`.
    PerVu(&'static str),
    /// A unique row for each iteration.
    PerIteration,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    Kill,
    Drain,
    LostLeader,
    Pause,
    Stall,
    /// A worker's connection is closed several times, for shorter or longer than its lease.
    Flap,
    /// A worker returns from a partition after another one has taken over its load.
    Return,
}

impl Fault {
    const ALL: [Self; 8] = [
        Self::Kill,
        Self::Flap,
        Self::Drain,
        Self::LostLeader,
        Self::Return,
        Self::Pause,
        Self::Stall,
        Self::None,
    ];

    fn breaks_link(self) -> bool {
        matches!(self, Self::Flap | Self::Return)
    }
}

#[derive(Debug)]
struct Case {
    load: Load,
    data: Data,
    workers: usize,
    fault: Fault,
    /// Iterations that begin before the fault.
    after: usize,
    victim: usize,
    /// The lengths of a flapping link's outages.
    outages: [Duration; 4],
}

impl Case {
    fn of(seed: u64) -> Self {
        use Load::{PerVu, Poisson, RampingRate, RampingVus, Rate, Total, Vus};
        let mut random = SplitMix::new(seed);
        let mut below = |count: usize| usize::try_from(random.below(count as u64)).unwrap();
        let seed = usize::try_from(seed).unwrap();
        // Any 56 seeds in a row have each load with each fault.
        let load = [Rate, Poisson, RampingRate, Vus, RampingVus, PerVu, Total][seed % 7];
        let fault = Fault::ALL[seed % 8];
        let data = match below(8) {
            0 | 1 if load != Poisson => Data::Script,
            2 => Data::PerIteration,
            3 | 4 => Data::PerVu("unique"),
            5 => Data::PerVu("random"),
            6 => Data::PerVu("sequential"),
            _ => Data::None,
        };
        let workers = 1 + below(3);
        let (after, victim) = (20 + below(60), below(workers));
        let outages = [(); 4].map(|()| Duration::from_millis([100, 500, 1_500, 4_000][below(4)]));
        Self { load, data, workers, fault, after, victim, outages }
    }

    /// Iterations, or VU-seconds.
    fn planned(&self) -> f64 {
        match self.load {
            Load::Rate | Load::Poisson | Load::RampingRate | Load::PerVu | Load::Total => 240.0,
            Load::Vus => 48.0,
            Load::RampingVus => 42.0,
        }
    }

    fn has_rate(&self) -> bool {
        matches!(self.load, Load::Rate | Load::Poisson | Load::RampingRate)
    }

    fn write(&self, world: &World, url: &str) -> PathBuf {
        if self.data == Data::Script {
            return world.write("test.js", self.script(url));
        }
        let load = match self.load {
            Load::Rate => format!("rate: 30/s, duration: 8s, max_vus: {VUS_MAX}"),
            Load::Poisson => {
                format!("rate: 30/s, duration: 8s, max_vus: {VUS_MAX}, distribution: poisson")
            }
            Load::RampingRate => format!(
                "start_rate: 20/s, stages: [ {{ to: 40/s, over: 8s }} ], max_vus: {VUS_MAX}"
            ),
            Load::Vus => format!("vus: {VUS}, duration: 8s"),
            Load::RampingVus => {
                format!("stages: [ {{ to: {VUS}, over: 2s }}, {{ to: {VUS}, over: 6s }} ]")
            }
            Load::PerVu => format!("vus: {VUS}, iterations: 40"),
            Load::Total => format!("vus: {VUS}, total: 240"),
        };
        let rows: String = (0..2_000).map(|row| format!("a{row}\n")).collect();
        world.write("accounts.csv", format!("name\n{rows}"));
        let (data, account, setup) = match self.data {
            Data::PerVu(pick) => (
                format!("data: {{ accounts: {{ csv: accounts.csv, pick: {pick}, per: vu }} }}"),
                "${accounts.name}",
                "each_vu: { setup: [ { get: '/signin/${vu.id}/${accounts.name}' } ] }",
            ),
            Data::PerIteration => (
                "data: { accounts: { csv: accounts.csv, pick: unique } }".to_owned(),
                "${accounts.name}",
                "",
            ),
            Data::None | Data::Script => (String::new(), "none", ""),
        };
        let get = |what: &str| format!("{{ name: {what}, get: '/{what}/${{vu.id}}/{account}' }}");
        let (begin, end) = (get("begin"), get("end"));
        let text = format!(
            "target: {url}\n{data}\nthresholds: [ failed < 1% ]\nworkflows:\n  main:\n    load: {{ {load} }}\n    \
             {setup}\n    steps: [ {begin}, {{ pause: 200ms }}, {end} ]\n"
        );
        world.write("test.yaml", text)
    }

    fn script(&self, url: &str) -> String {
        let pool = format!("preAllocatedVUs: 12, maxVUs: {VUS_MAX}");
        let scenario = match self.load {
            Load::Rate | Load::Poisson => {
                format!("executor: 'constant-arrival-rate', rate: 30, duration: '8s', {pool}")
            }
            Load::RampingRate => format!(
                "executor: 'ramping-arrival-rate', startRate: 20, stages: [{{ target: 40, duration: '8s' }}], {pool}"
            ),
            Load::Vus => format!("executor: 'constant-vus', vus: {VUS}, duration: '8s'"),
            Load::RampingVus => format!(
                "executor: 'ramping-vus', startVUs: 0, stages: [{{ target: {VUS}, duration: '2s' }}, {{ target: {VUS}, duration: '6s' }}]"
            ),
            Load::PerVu => format!("executor: 'per-vu-iterations', vus: {VUS}, iterations: 40"),
            Load::Total => format!("executor: 'shared-iterations', vus: {VUS}, iterations: 240"),
        };
        format!(
            "import http from 'k6/http';\nimport {{ sleep }} from 'k6';\n\
             export const options = {{ scenarios: {{ main: {{ {scenario} }} }}, thresholds: {{ http_req_failed: ['rate<0.01'] }} }};\n\
             export function setup() {{ http.get('{url}/setup'); }}\n\
             export default function () {{\n  http.get(`{url}/begin/${{__VU}}/a${{__VU}}`);\n  sleep(0.2);\n  \
             http.get(`{url}/end/${{__VU}}/a${{__VU}}`);\n}}\n"
        )
    }
}

struct Observation {
    ended: Ended,
    summary: Value,
    log: Vec<(Instant, String)>,
    /// The longest time for which the machine itself has stalled.
    machine_stall: Duration,
    /// Whether a broken link or such a stall can have let a lease expire.
    may_lack_lease: bool,
}

fn run(case: &Case) -> Observation {
    let (world, target) = (World::new(), Recorder::start());
    let mut cluster = SmallCluster::start(&world, 0);
    let links: Vec<Link> = (0..case.workers).map(|_| cluster.add_linked_worker()).collect();
    cluster.control.until_free(case.workers);
    let machine = StallWatch::start();
    let job = cluster.submit(&case.write(&world, &target.url));
    target.until_count("/begin/", 1);
    if matches!(case.fault, Fault::Kill | Fault::Drain | Fault::Return) {
        cluster.add_worker();
        cluster.control.until_free(1);
    }
    target.until_count("/begin/", case.after);
    let pause = |cluster: &SmallCluster<'_>, is_paused: bool| {
        let (path, body) =
            (format!("/api/v1/jobs/{job}/steer"), format!("{{\"pause\": {is_paused}}}"));
        let (status, response) = http(&cluster.control.api, "POST", &path, &[], &body);
        assert!((200..300).contains(&status), "{response}");
    };
    match case.fault {
        Fault::None => {}
        Fault::Kill => cluster.workers[case.victim].kill(),
        Fault::Drain => cluster.workers[case.victim].signal(Signal::TERM),
        Fault::LostLeader => cluster.lose_leader(LEASE + Duration::from_millis(800)),
        Fault::Pause => {
            pause(&cluster, true);
            pass(Duration::from_millis(1_500));
            pause(&cluster, false);
        }
        Fault::Stall => {
            target.stall(true);
            pass(STALL);
            target.stall(false);
        }
        Fault::Flap => {
            for outage in case.outages {
                links[case.victim].set(LinkState::Closed);
                pass(outage);
                links[case.victim].set(LinkState::Up);
                pass(Duration::from_millis(700));
            }
        }
        Fault::Return => {
            links[case.victim].set(LinkState::Silent);
            pass(LEASE + Duration::from_millis(1_500));
            links[case.victim].set(LinkState::Up);
        }
    }
    let (ended, summary) = cluster.watch(&job);
    // After a stall, the leader may need an election, which takes the other half.
    let machine_stall = machine.longest();
    let may_lack_lease = machine_stall >= LEASE / 2 || case.fault.breaks_link();
    Observation { ended, summary, log: target.requests(), machine_stall, may_lack_lease }
}

impl Observation {
    /// The time, VU, and account of each request of a kind.
    fn requests(&self, kind: &str) -> Vec<(Instant, &str, &str)> {
        let parts =
            self.log.iter().filter_map(
                |(at, path)| match path.split('/').collect::<Vec<_>>()[..] {
                    [_, what, vu, account] if what == kind || kind.is_empty() => {
                        Some((*at, vu, account))
                    }
                    _ => None,
                },
            );
        parts.collect()
    }

    /// The seconds in which VUs were active: between consecutive requests that were close in time.
    fn vu_seconds(&self) -> f64 {
        let (mut last, mut seconds) = (BTreeMap::new(), 0.0);
        for (at, vu, _) in self.requests("") {
            let Some(before) = last.insert(vu, at) else { continue };
            if at - before < Duration::from_millis(700) {
                seconds += (at - before).as_secs_f64();
            }
        }
        seconds
    }
}

/// Returns the share of the load that the target did not get.
fn check_account(case: &Case, observed: &Observation, account: &Value) -> f64 {
    let of = |name: &str| account[name].as_f64().unwrap();
    let (planned, done, cut) = (of("planned"), of("done"), of("cut"));
    // A Poisson schedule has a standard deviation of 15.5 here.
    let chance = if case.load == Load::Poisson { 80.0 } else { 0.0 };
    assert!((planned - case.planned()).abs() <= chance, "the plan has {}", case.planned());
    assert_eq!((cut, of("repeated")), (0.0, 0.0), "nothing is cut or repeated");
    let (begun, ended) =
        (observed.requests("begin").len() as f64, observed.requests("end").len() as f64);
    let lost = missing(account, "worker_lost");
    if account["unit"] == "vu_seconds" {
        let logged = observed.vu_seconds();
        // VUs finish their iteration after the end, a pause, or a drain, and the log does not show
        // short gaps. Workers that were cut off sent load that they could not report.
        let unreported =
            if observed.may_lack_lease && case.fault != Fault::Kill { lost } else { 0.0 };
        let margin = planned / 11.0; // Less than what the verdict tolerates.
        assert!(
            (-margin..margin + unreported).contains(&(logged - done)),
            "the target saw {logged:.1} VU-seconds"
        );
        return 1.0 - logged / planned;
    }
    assert!(begun <= planned, "{begun} iterations began");
    assert!(done <= ended && begun <= done + lost, "{begun} iterations began, {ended} ended");
    if case.fault == Fault::Kill {
        // The last windows, and the iterations that were running.
        assert!(begun - done <= 40.0, "{begun} iterations began");
    }
    1.0 - begun / planned
}

fn check_causes(case: &Case, observed: &Observation, account: &Value) {
    let own = match case.fault {
        Fault::Kill | Fault::Flap | Fault::Return => "worker_lost",
        Fault::Drain => "worker_drained",
        Fault::LostLeader => "no_leader",
        Fault::Stall if case.has_rate() => "no_free_vu",
        Fault::Stall => "stalled",
        Fault::Pause | Fault::None => "",
    };
    // A busy machine costs load too, which the account must name.
    let is_gap = |cause: &Value| {
        cause == own
            || (cause == "rows_late"
                && (case.fault == Fault::LostLeader || observed.may_lack_lease))
            || (observed.may_lack_lease && (cause == "no_leader" || cause == "worker_lost"))
    };
    let is_true = |cause: &Value| {
        is_gap(cause)
            || (case.fault == Fault::Stall && cause == "stalled")
            || ["generator_late", "late_start", "rows_late"].contains(&cause.as_str().unwrap())
    };
    let (causes, gaps) =
        (account["causes"].as_array().unwrap(), observed.summary["gaps"].as_array().unwrap());
    let planned = account["planned"].as_f64().unwrap();
    for it in causes {
        // VUs that waited for their lease are busy for a moment after it is back.
        let is_small = it["amount"].as_f64().unwrap() < planned / 25.0;
        assert!(
            is_true(&it["cause"]) || (it["cause"] == "no_free_vu" && is_small),
            "a false cause"
        );
    }
    assert!(gaps.iter().all(|gap| is_gap(&gap["cause"])), "a false gap");
    assert_eq!(observed.summary["partial"], !gaps.is_empty());
    match case.fault {
        Fault::Kill | Fault::Return => {
            assert!(gaps.iter().any(|gap| gap["worker"] == format!("w{}", case.victim)))
        }
        Fault::LostLeader => {
            assert!(gaps.iter().any(|gap| gap["cause"] == own), "the outage is no gap")
        }
        Fault::Stall if case.has_rate() => {
            assert!(
                missing(account, own) + missing(account, "stalled") > 0.0,
                "no start was dropped"
            )
        }
        Fault::Drain | Fault::Stall | Fault::Pause | Fault::Flap | Fault::None => {}
    }
    let in_gaps = gaps
        .iter()
        .map(|gap| gap["starts"].as_f64().unwrap() + gap["vu_seconds"].as_f64().unwrap());
    let of_gaps = ["worker_lost", "worker_drained", "no_leader"];
    let in_account: f64 = of_gaps.map(|cause| missing(account, cause)).iter().sum();
    assert!((in_gaps.sum::<f64>() - in_account).abs() < 2e-3, "gaps and account disagree");
}

fn check_verdict(case: &Case, observed: &Observation, account: &Value, not_received: f64) {
    let (verdict, planned) = (&observed.summary["verdict"], account["planned"].as_f64().unwrap());
    // k6 leaves iterations without a VU to the script's thresholds.
    let excused =
        if case.data == Data::Script { missing(account, "no_free_vu") } else { 0.0 } / planned;
    let share = account["missing"].as_f64().unwrap() / planned - excused;
    // The load is short, so the requests that a lost worker can have sent may be 1 % of all. The
    // target's log shows those that it did send.
    let requests = observed.summary["totals"]["requests"].as_f64().unwrap();
    let unreported = observed.log.len() as f64 - requests;
    let doubt = observed.summary["thresholds"][0]["not_judged"].as_str();
    assert!(
        doubt.is_some() || unreported < 0.01 * observed.log.len() as f64,
        "{unreported} unreported"
    );
    if doubt.is_some() && share <= 0.1 {
        let is_ramp = matches!(case.load, Load::RampingRate | Load::RampingVus);
        // Fixed iterations are made up for, but their VUs were missing in a gap or a stall.
        let is_fixed = matches!(case.load, Load::PerVu | Load::Total);
        let has_gap =
            is_fixed && (observed.summary["partial"] == true || case.fault == Fault::Stall);
        let has_lost_worker = case.fault == Fault::Kill || missing(account, "worker_lost") > 0.0;
        assert!(has_lost_worker || has_gap || (is_ramp && share > 0.0), "{doubt:?}");
    }
    let is_open = share > 0.1 + 1e-9 || doubt.is_some();
    let (expected, code) = if is_open { ("inconclusive", 115) } else { ("passed", 0) };
    assert_eq!(verdict, expected);
    observed.ended.expect(code);
    assert_eq!(observed.ended.stdout.starts_with("INCONCLUSIVE: "), code == 115);
    let blur = if account["unit"] == "vu_seconds" { 0.1 } else { 1e-9 };
    assert!(code == 115 || not_received - excused <= 0.1 + blur, "{not_received} did not arrive");
}

/// No second has more than the planned load.
fn check_peak(case: &Case, observed: &Observation) {
    // Only a second worker with the same VU could shorten the pause after an iteration's begin. In
    // a handover of an arrival rate, both workers run VUs, but they divide the arrivals.
    let may_overlap = case.has_rate() && case.fault == Fault::Drain;
    let mut last_begin = BTreeMap::new();
    // The first iteration of a VU starts with its sign-in, which a stalled target can hold.
    let mut sign_ins = BTreeMap::new();
    let mut starts = Vec::new();
    for (at, path) in &observed.log {
        let [_, what, vu, _] = path.split('/').collect::<Vec<_>>()[..] else { continue };
        let since = last_begin.get(vu).map(|before| *at - *before);
        let has_paused = since.is_none_or(|since| since >= PAUSE);
        assert!(has_paused || may_overlap, "{path} came {since:?} after a begin");

        if what == "signin" {
            sign_ins.insert(vu, *at);
        } else if what == "begin" {
            last_begin.insert(vu, *at);
            starts.push(sign_ins.remove(vu).unwrap_or(*at));
        }
    }
    starts.sort();

    let rate = match case.load {
        Load::Rate => 30.0,
        Load::RampingRate => 40.0,
        // Five standard deviations.
        Load::Poisson => 58.0,
        Load::Vus | Load::RampingVus | Load::PerVu | Load::Total => {
            return assert!(last_begin.len() as u64 <= VUS, "{} VUs ran", last_begin.len());
        }
    };
    // A machine that stalls delays requests into the next second, and each worker rounds.
    let allowed = rate * (1.1 + observed.machine_stall.as_secs_f64()) + case.workers as f64;
    for (first, from) in starts.iter().enumerate() {
        let count = starts[first..].partition_point(|at| (*at - *from).as_secs() < 1);
        assert!(count as f64 <= allowed, "{count} iterations began within a second");
    }
}

fn check_data(case: &Case, observed: &Observation) {
    match case.data {
        Data::None => {}
        Data::Script => {
            assert_eq!(observed.log.iter().filter(|(_, path)| path == "/setup").count(), 1)
        }
        Data::PerIteration => {
            let begun = observed.requests("begin");
            let rows: BTreeSet<&str> = begun.iter().map(|(.., account)| *account).collect();
            assert_eq!(rows.len(), begun.len(), "a row was sent twice");
        }
        Data::PerVu(_) => {
            let pairs = |kind| {
                observed
                    .requests(kind)
                    .iter()
                    .map(|(_, vu, account)| (*vu, *account))
                    .collect::<BTreeSet<_>>()
            };
            let all = pairs("");
            assert_eq!(pairs("signin"), all, "a VU used an account that it had not signed in with");
            let (vus, accounts): (BTreeSet<&str>, BTreeSet<&str>) = all.iter().copied().unzip();
            assert_eq!((vus.len(), accounts.len()), (all.len(), all.len()), "{all:?}");
        }
    }
    // Two running VUs with the same number would share their account.
    if case.data == Data::PerVu("unique") && case.fault != Fault::Kill && !case.fault.breaks_link()
    {
        let mut is_within = BTreeMap::new();
        for (_, path) in observed.log.iter().filter(|(_, path)| !path.starts_with("/signin/")) {
            let (begins, account) = (path.starts_with("/begin/"), path.rsplit('/').next());
            assert_ne!(is_within.insert(account, begins).unwrap_or(false), begins, "{path}");
        }
    }
}

/// Runs and checks a case, and returns a line that describes it.
fn check(seed: u64) -> Result<String, String> {
    let case = Case::of(seed);
    let failed = |panic: Box<dyn std::any::Any + Send>, more: String| {
        let why = panic.downcast_ref::<String>().cloned();
        let why = why.or_else(|| panic.downcast_ref::<&str>().map(|why| (*why).to_owned()));
        format!("seed {seed}: {case:?}: {}\n{more}", why.unwrap_or_default())
    };
    let observed = catch_unwind(|| run(&case)).map_err(|panic| failed(panic, String::new()))?;
    let accounts = observed.summary["account"].as_array().unwrap();
    let account = accounts.iter().find(|it| it["workflow"] == "main").unwrap();
    let checked = catch_unwind(AssertUnwindSafe(|| {
        adds_up(&observed.summary);
        let not_received = check_account(&case, &observed, account);
        check_causes(&case, &observed, account);
        check_verdict(&case, &observed, account, not_received);
        check_peak(&case, &observed);
        check_data(&case, &observed);
    }));
    checked.map_err(|panic| {
        failed(panic, format!("{account}\n{}\n{}", observed.summary["gaps"], observed.ended))
    })?;
    let causes = account["causes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| format!(", {} {}", it["amount"], it["cause"]));
    Ok(format!(
        "seed {seed}: {case:?}: {}{}",
        observed.summary["verdict"],
        causes.collect::<String>()
    ))
}

#[test]
fn account_verdict_and_accounts_agree_with_the_log_of_the_target() {
    let seeds = std::env::var("HYPERSCALE_CASES").unwrap_or_else(|_| "0..16".to_owned());
    let (from, to) = seeds.split_once("..").unwrap();
    let seeds = Mutex::new(from.parse::<u64>().unwrap()..to.parse().unwrap());
    let at_once =
        std::env::var("HYPERSCALE_CASES_AT_ONCE").map_or(3, |count| count.parse().unwrap());
    let wrong = Mutex::new(Vec::new());
    let _turn_of_all_cases = World::new();

    std::thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(|| {
                while let Some(seed) = { seeds.lock().unwrap().next() } {
                    match check(seed) {
                        Ok(line) => println!("{line}"),
                        Err(why) => wrong.lock().unwrap().push(why),
                    }
                }
            });
        }
    });

    let wrong = wrong.into_inner().unwrap();
    assert!(wrong.is_empty(), "{} cases are wrong:\n{}", wrong.len(), wrong.join("\n\n"));
}
