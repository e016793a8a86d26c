//! Journeys of 6 to 8 seconds.
//!
//! The trouble is chosen first. The journey then gets the features that the trouble needs, and all
//! others at random. Troubles are harmless or far beyond a limit, so that few cases are borderline.

use std::collections::BTreeMap;

use crate::case::{
    Aggregate, Attempts, Case, Chat, Effect, Fault, Language, Latency, Load, Metric, OAuth,
    Profile, Retry, Scope, Selection, Step, Subject, Target, Test, Threshold, Time, Workflow,
    paths,
};
use crate::dice::{Dice, thousandths};

/// The longest time for which the target holds a long poll.
const POLL_TIME: f64 = 3.0;
const POLL: &str = "poll";
/// The step of a second workflow, which only polls.
const LISTEN: &str = "listen";
const RETRY: Retry = Retry { times: 3, backoff: 0.01 };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    None,
    Hang,
    Freeze,
    Hiccup,
    LastingErrors,
    RefusedLogins,
    TransientErrors,
    Resets,
    TokenStall,
    TokenErrors,
    RefusedRefreshes,
    RevokedTokens,
    LostMessages,
    LateMessages,
}

const TROUBLES: [(Trouble, usize); 5] = [
    (Trouble::Hang, 7),
    (Trouble::Freeze, 6),
    (Trouble::Hiccup, 1),
    (Trouble::LastingErrors, 3),
    (Trouble::RefusedLogins, 4),
];
const YAML_TROUBLES: [(Trouble, usize); 6] = [
    (Trouble::TransientErrors, 4),
    (Trouble::Resets, 1),
    (Trouble::TokenStall, 5),
    (Trouble::TokenErrors, 3),
    (Trouble::RefusedRefreshes, 1),
    (Trouble::RevokedTokens, 1),
];

impl Trouble {
    const fn needs_tokens(self) -> bool {
        matches!(
            self,
            Self::TokenStall | Self::TokenErrors | Self::RefusedRefreshes | Self::RevokedTokens
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Speed {
    Fast,
    Slow,
    VerySlow,
    RareTail,
    HeavyTail,
}

impl Speed {
    /// A tail affects every n-th request, because random choices could cluster into a real stall.
    fn latency(self) -> Latency {
        let fast = Latency::uniform(0.002, 0.04);
        match self {
            Self::Fast => fast,
            Self::Slow => Latency::uniform(0.15, 0.35),
            Self::VerySlow => Latency::uniform(2.0, 2.5),
            Self::RareTail => {
                Latency { tail: Some((Selection::Every(25), Time::Uniform(2.0, 2.5))), ..fast }
            }
            Self::HeavyTail => {
                Latency { tail: Some((Selection::Every(5), Time::Uniform(0.8, 1.5))), ..fast }
            }
        }
    }

    /// The limit exceeds the slowest response by over a second, which a busy machine may need.
    const fn latency_limit(self) -> f64 {
        match self {
            Self::Fast => 1.5,
            Self::Slow => 1.8,
            Self::VerySlow | Self::RareTail => 4.0,
            Self::HeavyTail => 3.0,
        }
    }

    const fn is_quick(self) -> bool {
        matches!(self, Self::Fast | Self::Slow)
    }
}

pub(super) fn draw(dice: &mut Dice, language: Language) -> Case {
    let yaml_troubles: &[_] = if language == Language::Yaml { &YAML_TROUBLES } else { &[] };
    let trouble = dice.weighted(&[&TROUBLES, yaml_troubles].concat());
    let trouble = if dice.chance(0.6) { Trouble::None } else { trouble };
    Drawing::new(dice, trouble, None).case(language)
}

pub(super) fn draw_chat(dice: &mut Dice) -> Case {
    let own = [(Trouble::None, 30), (Trouble::LostMessages, 20), (Trouble::LateMessages, 10)];
    let trouble = dice.weighted(&[&own[..], &TROUBLES].concat());
    let chat = dice.weighted(&[(Chat::SocketIo, 3), (Chat::WebSocket, 2)]);
    Drawing::new(dice, trouble, Some(chat)).case(Language::Yaml)
}

struct Drawing<'a> {
    dice: &'a mut Dice,
    trouble: Trouble,
    speed: Speed,
    chat: Option<Chat>,
}

impl<'a> Drawing<'a> {
    fn new(dice: &'a mut Dice, trouble: Trouble, chat: Option<Chat>) -> Self {
        use Speed::{Fast, HeavyTail, RareTail, Slow, VerySlow};

        let speed = if trouble == Trouble::None {
            dice.weighted(&[(Fast, 4), (Slow, 2), (VerySlow, 1), (RareTail, 2), (HeavyTail, 2)])
        } else {
            dice.weighted(&[(Fast, 4), (Slow, 1)])
        };
        Self { dice, trouble, speed, chat }
    }

    fn case(&mut self, language: Language) -> Case {
        let mut test = Test {
            workflows: vec![self.shop()],
            warmup: self.dice.pick(&[0.0, 0.0, 0.0, 2.0, 3.0]),
            ..Test::default()
        };
        if language == Language::Yaml {
            self.add_yaml_features(&mut test);
        }
        let fault = self.fault(&test);
        test.thresholds = self.thresholds(&test, fault.as_ref());

        // The listeners stay healthy. Their throughput must not hide a stall of the shop.
        if self.dice.chance(0.12) {
            let load = Load::vus(3, test.main().load.duration());
            let listeners = Workflow::new(LISTEN, load, vec![Step::get(LISTEN)]);
            test.workflows.push(Workflow { graceful_stop: Some(0.0), ..listeners });
            test.thresholds.iter_mut().for_each(|each| each.scope = Scope::of_workflow("shop"));
        }

        let subjects = vec![Subject::Verdict, Subject::Waits];
        Case { test, target: self.target(fault), subjects, ..Case::default() }
    }

    fn shop(&mut self) -> Workflow {
        let is_healthy = self.trouble == Trouble::None;
        let timeout =
            if self.trouble == Trouble::Hang && self.dice.chance(0.3) { 4.0 } else { 30.0 };
        let pages = self.dice.prefix(&["list", "item", "pay"]).iter();
        let mut steps: Vec<Step> = pages.map(|page| Step { timeout, ..Step::get(page) }).collect();

        let has_long_wait = self.add_long_wait(&mut steps);
        let seconds =
            if has_long_wait { 8 } else { self.dice.integer(7 - u32::from(is_healthy)..=8) };
        let may_hang = matches!(self.trouble, Trouble::Hang | Trouble::TokenStall);
        let ends_soon = !may_hang && !has_long_wait && self.speed.is_quick();
        let graceful_stops = if ends_soon { [0.0, 1.0, 30.0] } else { [0.0, 0.0, 1.0] };

        let has_tail = matches!(self.speed, Speed::RareTail | Speed::HeavyTail);
        let vus = self.dice.integer(if has_tail { 8..=12 } else { 3..=8 });
        let pause = f64::from(vus) * steps.len() as f64 / f64::from(self.dice.integer(20..=40));
        Workflow {
            pause: thousandths(pause.min(0.6)),
            graceful_stop: Some(self.dice.pick(&graceful_stops)),
            has_login: self.trouble == Trouble::RefusedLogins || self.dice.chance(0.3),
            chat: self.chat,
            ..Workflow::new("shop", self.load(vus, f64::from(seconds)), steps)
        }
    }

    fn load(&mut self, vus: u32, seconds: f64) -> Load {
        let looping = if self.trouble == Trouble::TokenStall { 0.5 } else { 0.72 };
        if self.chat.is_none() && !self.dice.chance(looping) {
            return Load::rate(self.dice.integer(5..=8), seconds);
        }
        if self.dice.chance(0.75) {
            return Load::vus(vus, seconds);
        }
        let profile = Profile::new(vus.div_ceil(2), [(vus, 1.0), (vus, seconds - 1.0)]);
        Load::Vus { profile, graceful_ramp_down: None }
    }

    /// May add a think time or a long poll, unless the trouble could then pass unnoticed between two
    /// requests. Returns whether it has.
    fn add_long_wait(&mut self, steps: &mut [Step]) -> bool {
        use Trouble::{Hang, LastingErrors, RefusedLogins};

        let is_healthy = self.trouble == Trouble::None;
        let is_lasting = matches!(self.trouble, Hang | LastingErrors | RefusedLogins);
        if (is_healthy || is_lasting) && self.dice.chance(0.25) {
            let is_very_long = is_healthy && self.dice.chance(0.5);
            steps[0].pause_after = if is_very_long { 5.0 } else { 3.0 };
            // A timeout below the think time shows whether the default `max_vus` allows for pauses.
            if is_very_long && self.speed.is_quick() {
                steps.iter_mut().for_each(|step| step.timeout = 3.0);
            }
            return true;
        }

        let has_poll = is_healthy && self.dice.chance(0.25);
        if has_poll && let Some(last) = steps.last_mut() {
            POLL.clone_into(&mut last.name);
        }
        has_poll
    }

    fn add_yaml_features(&mut self, test: &mut Test) {
        if self.trouble.needs_tokens() || self.dice.chance(0.3) {
            test.oauth = Some(self.dice.weighted(&[(OAuth::Shared, 3), (OAuth::PerVu, 2)]));
        }

        let shop = &mut test.workflows[0];
        let has_retry = self.dice.chance(match self.trouble {
            Trouble::TransientErrors => 1.0,
            Trouble::LastingErrors => 0.8,
            _ => 0.3,
        });
        if has_retry && self.dice.chance(0.5) {
            shop.retry = Some(RETRY);
        } else if has_retry {
            shop.steps.iter_mut().for_each(|step| step.retry = Some(RETRY));
        }

        let needs_no_pages =
            matches!(self.trouble, Trouble::None | Trouble::LostMessages | Trouble::LateMessages);
        if self.chat.is_some() && needs_no_pages && self.dice.chance(0.3) {
            shop.steps.clear();
            shop.retry = None;
        }
    }

    fn target(&mut self, fault: Option<Fault>) -> Target {
        let poll = Latency::uniform(self.dice.pick(&[0.05, POLL_TIME]), POLL_TIME);
        let login = Latency::uniform(0.01, 0.05);
        let own = [(POLL, &poll), (LISTEN, &poll), (paths::LOGIN, &login), (paths::TOKEN, &login)];

        Target {
            latency: self.speed.latency(),
            latency_of: BTreeMap::from(own.map(|(path, time)| (path.to_owned(), time.clone()))),
            faults: fault.into_iter().collect(),
            token_lifetime: if self.trouble.needs_tokens() {
                2
            } else {
                self.dice.pick(&[2, 3, 60])
            },
            has_refresh_tokens: self.trouble == Trouble::RefusedRefreshes || self.dice.chance(0.5),
            ..Target::default()
        }
    }

    fn fault(&mut self, test: &Test) -> Option<Fault> {
        let duration = test.main().load.duration();
        // A fault that starts before 2 s starts within any warm-up.
        let since = self.dice.uniform(1.2, duration - 5.0);
        let recovery = self.dice.uniform((since + 4.2).max(test.warmup + 3.0), duration - 0.5);
        let refusal = Effect::Status(self.dice.pick(&[429, 503]));

        let at = |path: &str, effect| Fault::new(effect, vec![path.to_owned()]);
        let everything =
            [test.step_names(), vec![paths::LOGIN.into(), paths::TOKEN.into()]].concat();
        let freeze = Fault::new(Effect::Freeze(200), everything);
        // Only the last step fails, so that the retry of a group repeats steps that have succeeded.
        let last = test.main().steps.last().map_or("", |step| &step.name);
        let transient = |effect, every| Fault {
            selection: Selection::Every(every),
            attempts: Attempts::First,
            ..at(last, effect)
        };

        Some(match self.trouble {
            Trouble::None => return None,
            Trouble::Hang => freeze.during(since, None),
            Trouble::Freeze => freeze.during(since, Some(recovery)),
            Trouble::Hiccup => freeze.during(since + 2.0, Some(since + 2.4)),
            Trouble::LastingErrors => at(last, refusal),
            Trouble::TransientErrors => transient(refusal, 2),
            Trouble::Resets => transient(Effect::Reset, 2),
            Trouble::RevokedTokens => transient(Effect::Status(401), 3).during(since, None),
            Trouble::RefusedLogins => {
                let every = if test.main().load.is_rate() { 1 } else { self.dice.pick(&[1, 2, 2]) };
                let refusal = at(paths::LOGIN, Effect::Status(self.dice.pick(&[401, 503])));
                Fault { selection: Selection::EveryUser(every), ..refusal }
            }
            Trouble::TokenStall => {
                let until = self.dice.pick(&[Some(duration - 0.5), None]);
                at(paths::TOKEN, Effect::Freeze(200)).during(1.0, until)
            }
            Trouble::TokenErrors => at(paths::TOKEN, Effect::Status(503)).during(1.0, None),
            Trouble::RefusedRefreshes => {
                Fault { selection: Selection::Refreshes, ..at(paths::TOKEN, Effect::Status(400)) }
            }
            Trouble::LostMessages => at(paths::DELIVERY, Effect::Hang).during(since, None),
            Trouble::LateMessages => {
                Fault { delay: 4.0, ..at(paths::DELIVERY, Effect::Slow) }.during(since, None)
            }
        })
    }

    fn thresholds(&mut self, test: &Test, fault: Option<&Fault>) -> Vec<Threshold> {
        use Trouble::{Freeze, Hang, RefusedLogins, TokenErrors, TokenStall};

        let shop = test.main();
        let percentiles: &[u8] = if shop.load.is_rate() { &[90, 95] } else { &[50, 90, 95] };
        let mut aggregate = Aggregate::Percentile(self.dice.pick(percentiles));
        if (test.warmup > 0.0 || fault.is_none()) && self.dice.chance(0.25) {
            aggregate = Aggregate::Max;
        }
        let limit = if shop.has_step(POLL) { POLL_TIME + 1.5 } else { self.speed.latency_limit() };
        let mut error_rate =
            if self.trouble == TokenErrors { 0.01 } else { self.dice.pick(&[0.01, 0.05, 0.15]) };

        // These thresholds overlook a stall or a refused login, so only missing load can reveal it.
        let costs_load = matches!(self.trouble, Hang | Freeze | TokenStall | RefusedLogins);
        if shop.load.is_looping() && costs_load && self.dice.chance(0.6) {
            aggregate = Aggregate::Percentile(50);
            error_rate = 0.3;
        }

        let mut thresholds = vec![
            Threshold::new(Metric::Latency, aggregate, limit),
            Threshold::new(Metric::Failed, Aggregate::Fraction, error_rate),
        ];
        if let Some(chat) = self.chat {
            let aggregate = Aggregate::Percentile(self.dice.pick(&[90, 95]));
            thresholds.push(Threshold::new(Metric::Delivery(chat), aggregate, 1.5));
        }
        if !shop.steps.is_empty() {
            thresholds.extend(self.counts(shop, fault));
        }
        thresholds
    }

    fn counts(&mut self, shop: &Workflow, fault: Option<&Fault>) -> Vec<Threshold> {
        /// Such a limit only puts a count into the result, to be compared with the log.
        const OUT_OF_REACH: f64 = 10_000.0;
        let count = |metric, limit| Threshold::new(metric, Aggregate::CountBelow, limit);
        let mut counts = Vec::new();

        let counts_status = self.dice.chance(match self.trouble {
            Trouble::RefusedRefreshes | Trouble::RevokedTokens => 1.0,
            Trouble::TransientErrors => 0.6,
            _ => 0.15,
        });
        if counts_status {
            let status = match fault.map(|fault| &fault.effect) {
                Some(Effect::Status(status)) => *status,
                _ => 429,
            };
            counts.push(count(Metric::Status(status), 1.0));
        }

        let has_retry = shop.retry.is_some() || shop.steps[0].retry.is_some();
        if self.trouble == Trouble::Resets || (has_retry && self.dice.chance(0.25)) {
            counts.push(count(Metric::Retries, 1.0));
        } else if has_retry {
            counts.push(count(Metric::Retries, OUT_OF_REACH));
        }
        if has_retry {
            counts.push(count(Metric::Requests, OUT_OF_REACH));
        }
        counts
    }
}
