//! Decides when and how the target responds. It has no clock, so a busy machine does not change it.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Map, Value, json};

use super::queue::{Admission, Queue};
use super::request::Request;
use crate::case::{Attempts, Effect, Fault, Flaw, Selection, Target, Test, Time, paths};
use crate::dice::Dice;
use crate::log::Probe;

/// The work of a request in a pool varies evenly by this fraction.
const JITTER: f64 = 0.15;
const PROBES_PER_SECOND: usize = 40;

/// The response to an attempt.
#[derive(Debug)]
pub(crate) struct Reply {
    /// The time until the ending, which can be infinite.
    pub(crate) delay: f64,
    pub(crate) status: u16,
    pub(crate) ending: Ending,
    pub(crate) flaw: Option<Flaw>,
}

/// How much of a response is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Complete,
    OnlyHead,
    Truncated,
    Reset,
}

#[derive(Debug)]
pub(crate) struct Behavior {
    target: Target,
    dice: Dice,
    queue: Queue,
    /// The arrivals of the last second.
    recent: VecDeque<f64>,
    /// The VUs in the order of their first requests. Those that only poll are left out.
    users: Vec<String>,
    /// The fault that was selected for the first attempt of each request.
    first_attempts: BTreeMap<Request, Option<usize>>,
    /// The number of requests that each selection was asked about.
    candidates: BTreeMap<Selector, u64>,
    /// The sum of the delays that faults have added.
    held: f64,
}

/// What has a [`Selection`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Selector {
    Tail,
    Fault(usize),
}

impl Behavior {
    pub(crate) fn new(target: Target, seed: u64) -> Self {
        Self {
            target,
            dice: Dice::new("target", seed),
            queue: Queue::default(),
            recent: VecDeque::new(),
            users: Vec::new(),
            first_attempts: BTreeMap::new(),
            candidates: BTreeMap::new(),
            held: 0.0,
        }
    }

    /// The calls must be in the order of time.
    pub(crate) fn reply(&mut self, request: &Request, now: f64) -> Reply {
        while self.recent.pop_front_if(|arrival| *arrival <= now - 1.0).is_some() {}
        self.recent.push_back(now);
        if !self.target.latency_of.contains_key(&request.path) {
            self.user_number(&request.vu);
        }

        let delay = self.usual_time(request);
        let mut reply = Reply { delay, status: 200, ending: Ending::Complete, flaw: None };
        if let Some(fault) = self.fault_for(request, now) {
            self.apply(&fault, now, &mut reply);
            self.held += reply.delay - delay;
        } else if let Some(bottleneck) = &self.target.bottleneck
            && bottleneck.paths().contains(&request.path)
        {
            match self.queue.admit(bottleneck, now, self.dice.uniform(1.0 - JITTER, 1.0 + JITTER)) {
                Admission::Unhindered => {}
                Admission::Served(delay) => reply.delay = delay,
                Admission::Refused(status) => reply = Reply { delay: delay / 4.0, status, ..reply },
            }
        }
        reply
    }

    /// Replays the time of a test for a client that never waits. The faults of such a case depend
    /// only on the time and the user, so the probe and the test do not affect each other.
    pub(super) fn probe(&mut self, test: &Test) -> Probe {
        let mut probe = Probe { latencies: Vec::new(), failures: 0, held: self.held };
        let main = test.main();
        let users = self.users.clone();
        let has_own_latency = |path: &String| self.target.latency_of.contains_key(path);
        let pages = main.steps.iter().map(|step| step.name.clone());
        let pages: Vec<String> = pages.filter(|path| !has_own_latency(path)).collect();

        for number in 0..main.load.duration() as usize * PROBES_PER_SECOND {
            let vu_count = main.load.peak() as usize;
            let request = Request {
                path: pages[number / vu_count % pages.len()].clone(),
                vu: users.get(number % vu_count).cloned().unwrap_or_default(),
                ..Request::default()
            };
            let reply = self.reply(&request, number as f64 / PROBES_PER_SECOND as f64);
            probe.latencies.push(reply.delay);
            probe.failures += usize::from(reply.status != 200);
        }
        probe
    }

    fn usual_time(&mut self, request: &Request) -> f64 {
        let latency = self.target.latency_for(&request.path).clone();
        let tail = latency.tail.filter(|(which, _)| self.selects(Selector::Tail, which, request));

        match tail.map_or(latency.usual, |(_, time)| time) {
            Time::Uniform(shortest, longest) => self.dice.uniform(shortest, longest),
            Time::LogNormal { median, sigma, longest } => {
                longest.min(median * (sigma * self.dice.normal()).exp())
            }
        }
    }

    fn fault_for(&mut self, request: &Request, now: f64) -> Option<Fault> {
        let first_attempt = request.iteration.and(self.first_attempts.get(request).copied());
        if let Some(Some(index)) = first_attempt
            && self.target.faults[index].attempts == Attempts::All
        {
            return Some(self.target.faults[index].clone());
        }

        let index = (0..self.target.faults.len()).find(|&index| {
            let fault = &self.target.faults[index];
            let applies = fault.paths.contains(&request.path)
                && fault.remaining_at(now).is_some()
                && self.recent.len() > fault.above
                && (first_attempt.is_none() || fault.attempts != Attempts::First);
            let selection = fault.selection.clone();
            applies && self.selects(Selector::Fault(index), &selection, request)
        });
        if self.target.faults.iter().any(|fault| fault.attempts != Attempts::Each) {
            self.first_attempts.insert(request.clone(), index);
        }
        index.map(|index| self.target.faults[index].clone())
    }

    fn selects(&mut self, selector: Selector, selection: &Selection, request: &Request) -> bool {
        match selection {
            Selection::All => true,
            Selection::Every(interval) => {
                let count = self.candidates.entry(selector).or_default();
                *count += 1;
                count.is_multiple_of(*interval)
            }
            Selection::Chance(probability) => self.dice.chance(*probability),
            Selection::Iterations(range, probability) => {
                request.iteration.is_some_and(|number| range.contains(&number))
                    && self.dice.chance(*probability)
            }
            Selection::FirstUsers(count) => self.user_number(&request.vu) < *count,
            Selection::EveryUser(interval) => {
                self.user_number(&request.vu).is_multiple_of(*interval)
            }
            Selection::Refreshes => request.is_refresh,
        }
    }

    fn user_number(&mut self, vu: &str) -> usize {
        self.users.iter().position(|user| user == vu).unwrap_or_else(|| {
            self.users.push(vu.to_owned());
            self.users.len() - 1
        })
    }

    fn apply(&mut self, fault: &Fault, now: f64, reply: &mut Reply) {
        reply.delay += fault.delay;
        match &fault.effect {
            Effect::Slow => {}
            Effect::Status(status) => reply.status = *status,
            Effect::AnyStatus => reply.status = self.dice.integer(400..=599) as u16,
            Effect::Freeze(status) => {
                reply.delay += fault.remaining_at(now).unwrap_or(0.0);
                reply.status = *status;
            }
            Effect::Hang => reply.delay = f64::INFINITY,
            Effect::HangAfterHeaders => reply.ending = Ending::OnlyHead,
            Effect::SignOut => reply.status = 302,
            Effect::Reset => reply.ending = Ending::Reset,
            Effect::Truncate => reply.ending = Ending::Truncated,
            Effect::Flaw(flaw) => reply.flaw = Some(flaw.clone()),
        }
    }

    /// The JSON body of a response. Each error quotes the `id` of its attempt.
    pub(super) fn body(&mut self, path: &str, id: u64, reply: &Reply) -> String {
        let names = Flaw::CHECKED.into_iter().chain(Flaw::CAPTURED).chain([Flaw::COMPLAINTS]);
        let mut fields: Map<String, Value> =
            names.map(|name| (name.into(), "yes".into())).collect();
        let order = format!("order {id}");

        if reply.status != 200 {
            // Some errors also fail checks and captures, which must not split the row of a status.
            if self.dice.chance(0.3) {
                fields.clear();
            }
            fields.shift_insert(0, "error".into(), order.into());
            return Value::from(fields).to_string();
        }
        if path == paths::TOKEN {
            return self.token(id).to_string();
        }

        match &reply.flaw {
            None => {}
            Some(Flaw::MissingField(name)) => fields.retain(|field, _| field != name),
            Some(Flaw::WrongField(name)) => fields[name] = format!("{order} fails {name}").into(),
            Some(Flaw::Complaint(text)) => {
                fields[Flaw::COMPLAINTS] = format!("{order} is {text}").into()
            }
            Some(Flaw::UniqueComplaint) => {
                fields[Flaw::COMPLAINTS] = format!("{order} {}", self.random_words()).into();
            }
        }
        fields.insert("state".into(), "fine".into());
        Value::from(fields).to_string()
    }

    fn token(&self, id: u64) -> Value {
        let mut token = json!({
            "access_token": format!("access-{id}"),
            "token_type": "Bearer",
            "expires_in": self.target.token_lifetime,
        });
        if self.target.has_refresh_tokens {
            token["refresh_token"] = format!("refresh-{id}").into();
        }
        token
    }

    /// Two lines of words. They have no hexadecimal digits, so they cannot be taken for IDs.
    fn random_words(&mut self) -> String {
        let count = self.dice.pick(&[3, 3, 3, 200]);
        let mut word = || (0..6).map(|_| char::from(self.dice.pick(b"ghiklmnoprstu"))).collect();
        let words: Vec<String> = (0..count).map(|_| word()).collect();
        format!("{}\n{}", words[0], words[1..].join(" "))
    }
}
