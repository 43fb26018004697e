//! The lease of this node, by the clock of this machine.
//!
//! A lease lasts at least its full time from when a heartbeat was sent, if that was answered.

use std::time::Duration;

use anyhow::Result;
use reqwest::{Method, StatusCode};
use rustix::time::{clock_gettime, ClockId};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    attempts::{ATTEMPT, PAUSE_MAX},
    callsign::{Answer, Callsign, Request},
};

/// Between heartbeats that were not confirmed.
const RETRY: Duration = Duration::from_millis(100);

/// What one heartbeat has confirmed. Times are those of `now`.
pub(crate) struct Lease {
    /// When the next heartbeat is sent.
    pub renew: Duration,
    /// When what depends on the lease has to end: a tenth of the lease before its end.
    pub stop: Duration,
}

/// The period in which the node has certainly had its lease without a break.
#[derive(Default)]
pub struct Tenure(watch::Sender<Period>);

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

impl Lease {
    pub fn new(sent: Duration, beat: Answer) -> Result<Self> {
        let lasts = Duration::from_millis(beat.success()?.number("ttl_ms")?);
        Ok(Self { renew: sent + lasts / 4, stop: sent + lasts - lasts / 10 })
    }
}

impl Tenure {
    /// Whether the node has certainly had its lease from that time until now.
    pub fn covers(&self, time: Duration) -> bool {
        let period = self.0.borrow();
        period.since <= time && period.until.is_some_and(|until| now() < until)
    }

    /// Waits until the first heartbeat is answered, but not for long.
    pub async fn begun(&self) {
        let _ =
            timeout(ATTEMPT, self.0.subscribe().wait_for(|period| period.until.is_some())).await;
    }

    fn set_end(&self, until: Duration) {
        self.0.send_modify(|period| {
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
        let mut patience = ATTEMPT;
        let mut has_warned = false;
        loop {
            let sent = now();
            let next = match self.renew(node, sent, patience).await {
                Ok(Some(Lease { renew, stop })) => {
                    tenure.set_end(stop);
                    if has_warned {
                        has_warned = false;
                        log::warn!("the lease of this node is renewed again");
                    }
                    // Silent attempts must not use up a short lease.
                    patience = (renew - sent).clamp(PAUSE_MAX, ATTEMPT);
                    renew
                }
                Ok(None) => {
                    tenure.set_end(Duration::ZERO);
                    // Each request for the list of nodes takes an ended lease again.
                    let poll = Request::new(Method::GET, "../nodes", vec![]);
                    let _ = self.ask(&poll, patience).await;
                    now() + RETRY
                }
                Err(error) => {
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
    async fn renew(&self, node: u64, sent: Duration, patience: Duration) -> Result<Option<Lease>> {
        let beat = self.beat(node, patience).await?;
        if is_lease_over(&beat) {
            return Ok(None);
        }
        Lease::new(sent, beat).map(Some)
    }

    pub(crate) async fn beat(&self, node: u64, patience: Duration) -> Result<Answer> {
        let path = format!("nodes/{node}/heartbeat");
        self.ask(&Request::new(Method::POST, &path, vec![]), patience).await
    }
}

pub(crate) fn is_lease_over(beat: &Answer) -> bool {
    beat.is(StatusCode::NOT_FOUND, "node_not_found")
}
