//! The state of a bottleneck.

use std::collections::VecDeque;

use crate::case::Bottleneck;

/// What a bottleneck does with a request.
pub(super) enum Admission {
    /// The request takes its usual time.
    Unhindered,
    /// It waits and is served, which takes this time in all.
    Served(f64),
    Refused(u16),
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The time at which each server of a pool has finished its work.
    servers_free_at: Vec<f64>,
    /// The times at which the waiting requests will get a server.
    waiting_until: VecDeque<f64>,
    /// The tokens that a limiter has given out, and not yet got back by `refilled_at`.
    spent_tokens: f64,
    refilled_at: f64,
}

impl Queue {
    /// `jitter` is the factor by which the request's work differs from the mean.
    pub(super) fn admit(&mut self, bottleneck: &Bottleneck, now: f64, jitter: f64) -> Admission {
        match *bottleneck {
            Bottleneck::Limiter { capacity, burst, .. } => self.take_token(capacity, burst, now),
            Bottleneck::Pool { capacity, servers, queue_max, .. } => {
                self.servers_free_at.resize(servers, 0.0);
                self.join(servers as f64 / capacity * jitter, queue_max, now)
            }
        }
    }

    fn take_token(&mut self, rate: f64, burst: f64, now: f64) -> Admission {
        self.spent_tokens = (self.spent_tokens - (now - self.refilled_at) * rate).max(0.0);
        self.refilled_at = now;
        if self.spent_tokens + 1.0 > burst {
            return Admission::Refused(429);
        }
        self.spent_tokens += 1.0;
        Admission::Unhindered
    }

    /// The work is done even if its client leaves.
    fn join(&mut self, work: f64, queue_max: Option<usize>, now: f64) -> Admission {
        while self.waiting_until.pop_front_if(|until| *until <= now).is_some() {}
        let is_full = queue_max.is_some_and(|limit| self.waiting_until.len() >= limit);
        let first_free = self.servers_free_at.iter_mut().min_by(|a, b| a.total_cmp(b));
        let Some(free_at) = first_free.filter(|_| !is_full) else { return Admission::Refused(503) };

        let start = free_at.max(now);
        *free_at = start + work;
        self.waiting_until.push_back(start);
        Admission::Served(*free_at - now)
    }
}
