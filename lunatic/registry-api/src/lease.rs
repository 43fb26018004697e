//! The lease of this node, by the clock of this machine.
//!
//! A lease lasts at least its full time from when a heartbeat was sent, if that was answered.

use std::{sync::Mutex, time::Duration};

use anyhow::Result;
use reqwest::{Method, StatusCode};
use rustix::time::{clock_gettime, ClockId};
use serde_json::Value;
use tokio::{
    sync::{watch, Notify},
    time::{sleep, timeout},
};

use crate::{
    attempts::{ATTEMPT, PAUSE_MAX},
    callsign::{Answer, Callsign, Request, NAME_WAIT},
    moves::Era,
};

/// Between heartbeats that were not confirmed.
const RETRY: Duration = Duration::from_millis(100);

/// One more than the rules require, because each timer is a little late.
const HEARTBEATS_PER_TTL: u32 = 5;

/// After this many leases at a learned endpoint, a heartbeat tries the given one again.
const TTLS_AWAY: u32 = 2;

/// How late a poll may be and still share its connection with the next heartbeat.
const POLL_SLACK: Duration = Duration::from_millis(100);
/// The route takes whole seconds.
const POLL_MIN: Duration = Duration::from_secs(1);

/// If the revision rises by this much after a heartbeat, the cluster may have been rebuilt.
const REVISION_LEAP: u64 = 500_000_000;

/// What one heartbeat has confirmed. Times are those of `now`.
#[derive(Clone, Copy)]
pub(crate) struct Lease {
    pub ttl: Duration,
    /// When the next heartbeat is sent.
    pub renew: Duration,
    /// That heartbeat waits for a poll that ends before this time: a quarter of the lease.
    poll_until: Duration,
    /// Work that depends on the lease begins only before this time: half of the lease.
    pub begin: Duration,
    /// When what depends on the lease has to end: a tenth of the lease before its end.
    pub stop: Duration,
}

/// A heartbeat that has succeeded.
#[derive(Clone, Copy)]
pub(crate) struct Beat {
    pub lease: Lease,
    /// The tickets of the node after the heartbeat arrived.
    pub tickets: Summary,
    /// Until then, leaders may work that the cluster does not know.
    pub doubt_until: Duration,
    pub era: Era,
    revision: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub held: u64,
    pub waiting: u64,
    pub lost: u64,
    /// The sum of the tokens of the held locks, modulo 2^53.
    pub tokens: u64,
}

/// The period in which the node has certainly had its lease without a break.
#[derive(Default)]
pub struct Tenure {
    period: watch::Sender<Period>,
    pub(crate) last_beat: watch::Sender<Option<Beat>>,
    /// When the last heartbeat was sent that has found no lease.
    last_end: watch::Sender<Duration>,
    /// The last heartbeat that was answered has found the token of the node revoked, or the node is
    /// stranded.
    is_revoked: watch::Sender<bool>,
    /// When the wait of the last poll is over.
    poll_end: Mutex<Duration>,
    /// A poll has left its connection to the next heartbeat.
    heartbeat_turn: Notify,
}

#[derive(Default)]
struct Period {
    since: Duration,
    /// `None`: no heartbeat was answered yet.
    until: Option<Duration>,
}

/// The time since the machine started. It continues while the machine is suspended; `Instant` does
/// not.
pub fn now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    let time = clock_gettime(clock);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// False: a backup may have been restored between these revisions, or the cluster has lost changes.
pub(crate) fn is_same_history(earlier: u64, later: u64) -> bool {
    later.checked_sub(earlier).is_some_and(|rise| rise < REVISION_LEAP)
}

impl Lease {
    pub fn new(sent: Duration, beat: &Answer, ttl_max: Duration) -> Result<Self> {
        let ttl = Duration::from_millis(beat.number("ttl_ms")?).min(ttl_max);
        let renew = sent + ttl / HEARTBEATS_PER_TTL;
        let poll_until = sent + ttl / 4 + POLL_SLACK;
        Ok(Self { ttl, renew, poll_until, begin: sent + ttl / 2, stop: sent + ttl - ttl / 10 })
    }

    /// When its heartbeat was sent.
    pub fn sent(&self) -> Duration {
        self.begin - self.ttl / 2
    }

    /// For all attempts of one heartbeat. Silent attempts must not use up the lease, so new ones
    /// follow sooner as its end nears.
    fn patience(&self) -> Duration {
        let left = self.stop.checked_sub(now()).unwrap_or(self.ttl);
        (self.ttl / 4).min(left / 2).clamp(PAUSE_MAX, ATTEMPT)
    }
}

impl Summary {
    pub fn of(object: &Value) -> Self {
        let count = |member: &str| object[member].as_u64().unwrap_or(0);
        Self {
            held: count("held"),
            waiting: count("waiting"),
            lost: count("lost"),
            tokens: count("tokens"),
        }
    }
}

impl Beat {
    fn new(lease: Lease, answer: &Answer, last: Option<Beat>, era: Era) -> Self {
        let tickets = Summary::of(&answer.body["locks"]);
        let revision = answer.position.revision;
        let mut doubt_until = era.doubt_until(lease.ttl);
        if let Some(last) = last {
            let continues = is_same_history(last.revision, revision);
            doubt_until = if continues { last.doubt_until } else { now() + lease.ttl };
        }
        Self { lease, tickets, doubt_until, era, revision }
    }

    /// Whether a grant shows a restore after this heartbeat. The next one sets `doubt_until`.
    pub fn precedes_restore(&self, token: u64) -> bool {
        token.saturating_sub(self.revision) >= REVISION_LEAP
    }
}

impl Tenure {
    /// Whether the node has certainly had its lease from that time until now.
    pub fn covers(&self, time: Duration) -> bool {
        let period = self.period.borrow();
        period.since <= time && period.until.is_some_and(|until| now() < until)
    }

    /// Waits until the first heartbeat is answered, but not for long.
    pub async fn begun(&self) {
        let mut period = self.period.subscribe();
        let _ = timeout(ATTEMPT, period.wait_for(|period| period.until.is_some())).await;
    }

    /// Waits until a heartbeat finds no lease. Returns when that heartbeat was sent.
    pub async fn next_end(&self) -> Duration {
        let _ = self.last_end.subscribe().changed().await;
        *self.last_end.borrow()
    }

    /// Waits until the cluster has removed the node, which can then never have a lease again.
    pub async fn revoked(&self) {
        let _ = self.is_revoked.subscribe().wait_for(|is_revoked| *is_revoked).await;
    }

    /// Returns the wait for a poll that begins now.
    pub(crate) fn begin_poll(&self) -> Duration {
        let until = self.lease().map_or(Duration::ZERO, |lease| lease.poll_until);
        let seconds = until.saturating_sub(now()).as_secs();
        let wait = Duration::from_secs(seconds).clamp(POLL_MIN, NAME_WAIT);
        *self.poll_end.lock().unwrap() = now() + wait;
        wait
    }

    /// After a poll without news: lets the heartbeat use the connection, unless there is time for
    /// another poll.
    pub(crate) async fn yield_to_heartbeat(&self) {
        let mut beats = self.last_beat.subscribe();
        let Some(lease) = self.lease() else { return };
        if now() < lease.renew && now() + POLL_MIN <= lease.poll_until {
            return;
        }
        self.heartbeat_turn.notify_waiters();
        let _ = timeout(POLL_MIN, beats.changed()).await;
    }

    async fn wait_for_renewal(&self, lease: Lease) {
        let due = async {
            sleep(lease.renew.saturating_sub(now())).await;
            let poll_end = *self.poll_end.lock().unwrap();
            if poll_end <= lease.poll_until {
                sleep((poll_end + POLL_SLACK).saturating_sub(now())).await;
            }
        };
        tokio::select! {
            () = due => {}
            () = self.heartbeat_turn.notified() => {}
        }
    }

    fn lease(&self) -> Option<Lease> {
        self.last_beat.borrow().map(|beat| beat.lease)
    }

    fn set_end(&self, until: Duration) {
        self.period.send_modify(|period| {
            if period.until.is_some_and(|last| last <= now()) {
                period.since = now();
            }
            period.until = Some(until);
        });
    }
}

impl Callsign {
    /// Renews the lease of a lunatic node, and takes it again when it has ended. Never returns.
    pub async fn keep_lease(&self, node: u64, tenure: &Tenure) {
        loop {
            let era = self.era();
            self.moves().during(era, self.send_heartbeats(node, tenure, era)).await;
            tenure.last_beat.send_replace(None);
            tenure.set_end(Duration::ZERO);
        }
    }

    async fn send_heartbeats(&self, node: u64, tenure: &Tenure, era: Era) {
        let mut has_warned = false;
        loop {
            let sent = now();
            let last = *tenure.last_beat.borrow();
            let patience = last.map_or(ATTEMPT, |beat| beat.lease.patience());
            let next = match self.renew(node, tenure, patience, era).await {
                Ok(Some(beat)) => {
                    self.attempts.keep_connections(beat.lease.ttl / 4);
                    tenure.last_beat.send_replace(Some(beat));
                    tenure.set_end(beat.lease.stop);
                    if has_warned {
                        has_warned = false;
                        log::warn!("the lease of this node is renewed again");
                    }
                    tenure.wait_for_renewal(beat.lease).await;
                    continue;
                }
                Ok(None) => {
                    tenure.set_end(Duration::ZERO);
                    tenure.last_end.send_replace(sent);
                    // Each request for the list of nodes takes an ended lease again.
                    let poll = Request::new(Method::GET, "../nodes", vec![]);
                    let _ = self.ask(&poll, patience).await;
                    now() + RETRY
                }
                Err(error) => {
                    if self.attempts.members.is_stranded() {
                        tenure.is_revoked.send_replace(true);
                    }
                    if !has_warned {
                        has_warned = true;
                        log::warn!("the lease of this node cannot be renewed: {error:#}");
                    }
                    (sent + PAUSE_MAX).max(now() + RETRY)
                }
            };
            sleep(next.saturating_sub(now())).await;
        }
    }

    /// Ends the lunatic node and its names.
    pub async fn leave(&self) -> Result<()> {
        let answer = self.ask(&Request::new(Method::POST, "../stopped", vec![]), ATTEMPT).await?;
        // 401: an earlier attempt has ended the node, and its token with it.
        if answer.status.is_success() || answer.status == StatusCode::UNAUTHORIZED {
            return Ok(());
        }
        Err(answer.error())
    }

    /// `None`: the lease has ended.
    async fn renew(
        &self,
        node: u64,
        tenure: &Tenure,
        patience: Duration,
        era: Era,
    ) -> Result<Option<Beat>> {
        let sent = now();
        // Only a heartbeat shows that the given endpoint works: others need no cluster, or wait.
        let return_after = tenure.lease().map(|lease| lease.ttl * TTLS_AWAY);
        let beat = self.beat(node, patience, return_after).await?;
        tenure.is_revoked.send_replace(is_node_gone(&beat));
        if is_lease_over(&beat) {
            return Ok(None);
        }
        let beat = beat.success()?;
        let lease = Lease::new(sent, &beat, self.ttl_max)?;
        Ok(Some(Beat::new(lease, &beat, *tenure.last_beat.borrow(), era)))
    }

    async fn beat(
        &self,
        node: u64,
        patience: Duration,
        return_after: Option<Duration>,
    ) -> Result<Answer> {
        let path = format!("nodes/{node}/heartbeat");
        let request =
            Request { return_after, is_change: false, ..Request::new(Method::POST, &path, vec![]) };
        self.ask(&request, patience).await
    }
}

/// The token of a node ends when an operator removes the node, or a restore does.
pub(crate) fn is_node_gone(answer: &Answer) -> bool {
    answer.is(StatusCode::UNAUTHORIZED, "unauthorized")
}

pub(crate) fn is_lease_over(answer: &Answer) -> bool {
    answer.is(StatusCode::NOT_FOUND, "node_not_found")
        || answer.is(StatusCode::CONFLICT, "node_down")
        || answer.is(StatusCode::CONFLICT, "incarnation_ended")
}
