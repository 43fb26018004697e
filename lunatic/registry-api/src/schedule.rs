//! When the attempts of one request begin, and at which endpoints.
//!
//! A request begins at one endpoint. The others join when that is late or has failed. Each then has
//! its own pauses and its own limit, so one that cannot be reached holds up no other.
//!
//! For example, a node was given the endpoint G, and has learned A and B. A request begins at G,
//! which has frozen. An attempt counts as late after 200 ms. The ranges come from random jitter.
//!
//! ```text
//!   0 ms         The first attempt begins at G.
//! 200 ms         It is late, so `widen` adds lanes for A and B. An attempt begins at A.
//! 200 to 250 ms  A second attempt begins at G, which may stand for several replicas.
//! 210 ms         The attempt at A fails. `on_failure` gives only this lane a pause.
//! 225 ms         An attempt begins at B, one `STAGGER` after the one at A.
//! 250 to 260 ms  A is tried again. After another failure, its pause would be twice as long.
//! 270 ms         B responds, which ends the request.
//! ```
//!
//! If B had stayed silent, it would have got no second attempt while the first one ran, whereas G
//! may have three at a time. If the first attempt had failed at 5 ms, A would have joined at 5 ms
//! and B at 30 ms. For a long poll, an attempt is late only 200 ms after the time for which a
//! replica may hold it.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use tokio::time::Instant;

use crate::{
    attempts::{with_jitter, ATTEMPT, PAUSE_MAX},
    members::{Endpoint, Members},
};

/// After a failed attempt, doubled each time up to `PAUSE_MAX`.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Between endpoints that join, so that a quick response spares the others the request.
const STAGGER: Duration = Duration::from_millis(25);
/// Attempts at a time at the given endpoint, which may be several replicas.
const AT_GIVEN_MAX: usize = 3;
/// Attempts at a time at a learned endpoint. A kept connection, which a firewall may have
/// forgotten, adds one.
const AT_LEARNED_MAX: usize = 1;

pub(crate) struct Schedule {
    lanes: Vec<Lane>,
    /// How long a replica may hold an attempt.
    held: Duration,
    /// How much later the first attempt at an endpoint is late.
    late: Duration,
    /// When to start attempts at the other endpoints, or `None` if they have started.
    widens: Option<Instant>,
    not_before: Instant,
}

/// The attempts at one endpoint.
struct Lane {
    endpoint: Arc<Endpoint>,
    /// How many more attempts may run.
    free: usize,
    next: Instant,
    late: Duration,
    pause: Duration,
    has_begun: bool,
    /// Which address of a host name the last attempt has probably used.
    address: Option<SocketAddr>,
}

pub(crate) struct Attempt {
    pub endpoint: Arc<Endpoint>,
    pub address: Option<SocketAddr>,
    pub began: Instant,
    pub is_first: bool,
}

/// The connections of one request at a time, with this number of learned endpoints.
pub(crate) const fn connections_max(learned: usize) -> usize {
    AT_GIVEN_MAX + learned * AT_LEARNED_MAX + 1
}

impl Lane {
    fn new(endpoint: Arc<Endpoint>, next: Instant, late: Duration) -> Self {
        let free = if endpoint.is_given() { AT_GIVEN_MAX } else { AT_LEARNED_MAX };
        let address = endpoint.host.first();
        Self { endpoint, free, next, late, pause: PAUSE_MIN, has_begun: false, address }
    }

    /// Leaves the address of an attempt that is late or has failed. It has none if it waited for a
    /// lookup.
    fn leave_address(&mut self) {
        let host = &self.endpoint.host;
        if let Some(last) = self.address.or_else(|| host.first()) {
            host.try_last(last);
        }
        self.address = host.first();
    }
}

impl Schedule {
    /// `kept_address` is where the kept connections to the given endpoint lead.
    pub fn new(
        first: Arc<Endpoint>,
        kept_address: Option<SocketAddr>,
        held: Duration,
        late: Duration,
    ) -> Self {
        let now = Instant::now();
        let mut lane = Lane::new(first, now, late);
        if lane.endpoint.is_given() {
            lane.address = kept_address;
        } else {
            lane.free += 1;
        }
        Self { lanes: vec![lane], held, late, widens: Some(now + held + late), not_before: now }
    }

    /// Whether all endpoints take part, so that a new list of members concerns this request.
    pub fn is_wide(&self) -> bool {
        self.widens.is_none()
    }

    /// Begins an attempt, if one is due.
    pub fn begin(&mut self, members: &Members) -> Option<Attempt> {
        let now = Instant::now();
        if now < self.not_before {
            return None;
        }
        let is_first = !self.is_wide() && !self.lanes[0].has_begun;
        if !is_first && self.widens.is_none_or(|time| time <= now) {
            self.widen(members.all(), now);
        }
        let lane = self.lanes.iter_mut().find(|lane| lane.free > 0 && lane.next <= now)?;
        if lane.has_begun {
            lane.leave_address();
        }
        lane.has_begun = true;
        lane.free -= 1;
        lane.next = now + self.held + with_jitter(lane.late);
        lane.late = lane.late.max(ATTEMPT.min(lane.late * 2));
        let endpoint = lane.endpoint.clone();
        Some(Attempt { endpoint, address: lane.address, began: now, is_first })
    }

    /// When to call `begin` again. `None`: when an attempt has failed.
    pub fn next(&self) -> Option<Instant> {
        let times = self.lanes.iter().filter(|lane| lane.free > 0).map(|lane| lane.next);
        let earliest = times.chain(self.widens).min()?;
        Some(earliest.max(self.not_before))
    }

    /// No attempt begins within this time.
    pub fn hold_back(&mut self, time: Duration) {
        self.not_before = self.not_before.max(Instant::now() + time);
    }

    /// The endpoint of this attempt works, and gets the next one without a pause.
    pub fn repeat(&mut self, attempt: &Attempt) {
        if let Some(lane) = self.lanes.iter_mut().find(|lane| lane.endpoint == attempt.endpoint) {
            lane.free += 1;
            lane.next = Instant::now();
            lane.has_begun = false;
        }
    }

    pub fn on_failure(&mut self, attempt: &Attempt) {
        if !self.is_wide() {
            self.widens = Some(Instant::now());
        }
        if let Some(lane) = self.lanes.iter_mut().find(|lane| lane.endpoint == attempt.endpoint) {
            lane.free += 1;
            lane.next = Instant::now() + with_jitter(lane.pause * 4 / 5);
            lane.pause = (lane.pause * 2).min(PAUSE_MAX);
        }
    }

    fn widen(&mut self, endpoints: Vec<Arc<Endpoint>>, now: Instant) {
        self.widens = None;
        self.lanes.retain(|lane| endpoints.contains(&lane.endpoint));
        let mut next = now;
        for endpoint in endpoints {
            if self.lanes.iter().all(|lane| lane.endpoint != endpoint) {
                self.lanes.push(Lane::new(endpoint, next, self.late));
                next += STAGGER;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::time::sleep_until;

    use super::*;

    const LATE: Duration = Duration::from_millis(200);

    /// Only the given endpoint ever responds, and it fails.
    #[tokio::test(start_paused = true)]
    async fn silent_members_delay_no_attempt() {
        let members = Members::new("http://a:1/api/".parse().unwrap());
        let addresses: Vec<String> = (1..=15).map(|port| format!("a:{port}")).collect();
        let list = json!({"version": "0123456789abcdef", "cluster": "c1", "addresses": addresses});
        members.learn(&members.given, list.to_string().as_bytes()).unwrap();

        let mut schedule = Schedule::new(members.first(None), None, Duration::ZERO, LATE);
        let end = Instant::now() + Duration::from_millis(400);
        let (mut at_given, mut at_learned) = (0, 0);
        while Instant::now() < end {
            match schedule.begin(&members) {
                Some(attempt) if attempt.endpoint.is_given() => {
                    at_given += 1;
                    schedule.on_failure(&attempt);
                }
                Some(_) => at_learned += 1,
                None => sleep_until(schedule.next().unwrap()).await,
            }
        }
        // The pauses are at most 50, 100 and 200 ms.
        assert_eq!((at_given, at_learned), (4, 14));
    }
}
