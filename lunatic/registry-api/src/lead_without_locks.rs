//! One process at a time under a name, on a cluster that has no locks. Nodes of release 0.3.0 use
//! this protocol on every cluster.
//!
//! Other nodes can get the name when the lease of this node ends. So the process has to end before
//! that, by the clock of this machine. A lease lasts at least its full time from when a heartbeat
//! was sent, if that was answered. A name that the process has after the answer stays as long,
//! unless a client removes or replaces it.
//!
//! A leader does not know immediately that its name was removed, and its node lives on. So each
//! leader also has an entry in `ENV_OF_LEADERS` from before it begins until it has ended, or until
//! the lease of its node has. A candidate does not begin while a holder that it saw has that entry.

use std::{future::Future, time::Duration};

use anyhow::Result;
use reqwest::{Method, StatusCode};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use crate::{
    attempts::{ATTEMPT, PAUSE_MAX},
    bid::{Bid, Candidate},
    callsign::{about, holder, number, Answer, Callsign, Holder, Request, NAME_WAIT, PATIENCE},
    lease::{is_lease_over, is_node_gone, now, Lease},
    moves::Era,
    tickets::Loss,
};

/// Its names are `ENVIRONMENT/NODE/PROCESS/TOKEN`.
const ENV_OF_LEADERS: u64 = u64::MAX - 1;
/// How many holders a candidate remembers.
const RIVALS_MAX: usize = 16;
/// How long the name of a leader is cleaned up after it has ended.
const WITHDRAW_PATIENCE: Duration = Duration::from_secs(600);

/// How often it is checked that the process runs, and that its time is not over.
const TICK: Duration = Duration::from_millis(200);

pub struct Leadership {
    /// The fencing token: the revision of the registration. Later leaders have higher ones.
    pub token: u64,
    lease: Lease,
    era: Era,
}

impl Callsign {
    /// Sends the token when the process leads, and returns when it has ended. `kill` ends it.
    pub async fn lead_without_locks<F: Future<Output = ()>>(
        &self,
        candidate: &Candidate,
        begins: oneshot::Sender<Result<u64>>,
        is_running: impl Fn() -> bool,
        kill: impl FnOnce(Loss) -> F,
    ) {
        match self.win(candidate, &is_running).await {
            Ok(Some(leadership)) => {
                let _ = begins.send(Ok(leadership.token));
                if let Some(loss) = self.hold(candidate, leadership, is_running).await {
                    kill(loss).await;
                }
            }
            Ok(None) => {}
            Err(error) => {
                let _ = begins.send(Err(error));
            }
        }
        if let Err(error) = self.resign(candidate).await {
            log::error!("a process that has ended may still be registered: {error:#}");
        }
    }

    /// Waits until the candidate has the name; an outage prolongs the wait. `None`: the process has
    /// ended. Call `resign` after each result.
    pub async fn win(
        &self,
        candidate: &Candidate,
        is_running: impl Fn() -> bool,
    ) -> Result<Option<Leadership>> {
        let mut taken = None;
        let mut rivals = Vec::new();
        let mut era = self.era();
        while is_running() {
            if let Some(revision) = taken.filter(|_| era == self.era()) {
                if self.is_unchanged(candidate, revision).await {
                    continue;
                }
            }
            taken = None;
            era = self.era();
            let Some(beat) =
                known(candidate, self.beat(candidate.process.node, ATTEMPT, None).await)
            else {
                continue;
            };
            if is_lease_over(&beat) {
                sleep(PAUSE_MAX).await; // the node takes a new one when it polls
                continue;
            }
            let ttl = Lease::new(now(), &beat.success()?, self.ttl_max)?.ttl;
            if now() < era.doubt_until(ttl) {
                sleep(PAUSE_MAX).await;
                continue;
            }
            // One request until it is decided: one that was given up could still take effect after
            // `resign`.
            let bid = self.bid(candidate, WITHDRAW_PATIENCE).await;
            let Some(answer) = known(candidate, bid) else { continue };
            match Bid::new(answer, candidate.process)? {
                Bid::Won(token) => {
                    while !self.have_ended(&mut rivals).await {
                        if !is_running() {
                            return Ok(None);
                        }
                        sleep(TICK).await;
                    }
                    if let Some(lease) = self.begin(candidate, token, era).await? {
                        return Ok(Some(Leadership { token, lease, era }));
                    }
                }
                Bid::Taken(rival, revision) => {
                    taken = Some(revision);
                    if rivals.len() == RIVALS_MAX {
                        self.have_ended(&mut rivals).await;
                    }
                    if rivals.len() == RIVALS_MAX {
                        rivals.remove(0);
                    }
                    rivals.push(leader_prefix(candidate.env, rival) + &revision.to_string());
                }
                Bid::Open => sleep(PAUSE_MAX).await,
            }
        }
        Ok(None)
    }

    /// Returns when the process has to end immediately. `None`: it has ended.
    pub async fn hold(
        &self,
        candidate: &Candidate,
        leadership: Leadership,
        is_running: impl Fn() -> bool,
    ) -> Option<Loss> {
        let era = leadership.era;
        let held =
            self.moves().during(era, self.hold_in_cluster(candidate, leadership, is_running));
        held.await.unwrap_or(Some(Loss::NoProof))
    }

    async fn hold_in_cluster(
        &self,
        candidate: &Candidate,
        leadership: Leadership,
        is_running: impl Fn() -> bool,
    ) -> Option<Loss> {
        let Leadership { token, mut lease, .. } = leadership;
        while is_running() && now() < lease.stop {
            sleep(TICK.min(lease.stop.saturating_sub(now()))).await;
            if now() < lease.renew {
                continue;
            }
            let left = lease.stop.saturating_sub(now());
            match timeout(left, self.prolong(candidate, token)).await {
                Ok(Ok(Ok(renewed))) => lease = renewed,
                Ok(Ok(Err(loss))) => return Some(loss),
                Ok(Err(error)) => log::warn!("'{}': {error:#}", candidate.name),
                Err(_) => {}
            }
        }
        is_running().then_some(Loss::NoProof)
    }

    /// Frees the name if the candidate has it. The process must have ended.
    pub async fn resign(&self, candidate: &Candidate) -> Result<()> {
        let Candidate { env, name, process } = candidate;
        let mut entries = Vec::new();
        let only = ("prefix", leader_prefix(*env, *process));
        let note = |entry: &str, _| entries.push(entry.to_owned());
        self.list(ENV_OF_LEADERS, only, note).await?;
        for entry in entries {
            self.remove_from(ENV_OF_LEADERS, &entry, *process, WITHDRAW_PATIENCE).await?;
        }
        self.remove_from(*env, name, *process, WITHDRAW_PATIENCE).await
    }

    /// Whether none of these leaders works any more. Forgets those that have ended.
    async fn have_ended(&self, rivals: &mut Vec<String>) -> bool {
        for entry in std::mem::take(rivals) {
            if !matches!(self.get(ENV_OF_LEADERS, &entry).await, Ok(None)) {
                rivals.push(entry);
            }
        }
        rivals.is_empty()
    }

    /// Makes the entry of a leader, and only then confirms its name: a candidate that has won the
    /// name since, and found no entry, is the only one that begins. `None`: it does not lead.
    async fn begin(&self, candidate: &Candidate, token: u64, era: Era) -> Result<Option<Lease>> {
        let process = candidate.process;
        let name = leader_prefix(candidate.env, process) + &token.to_string();
        let entry = Candidate { env: ENV_OF_LEADERS, name, process };
        if let Bid::Won(_) = Bid::new(self.bid(&entry, WITHDRAW_PATIENCE).await?, process)? {
            let lease = self.prolong(candidate, token).await.ok().and_then(Result::ok);
            if era == self.era() && lease.as_ref().is_some_and(|lease| now() < lease.begin) {
                return Ok(lease);
            }
        }
        self.remove_from(entry.env, &entry.name, process, WITHDRAW_PATIENCE).await?;
        Ok(None)
    }

    /// With a `Loss`, the process definitely does not have the name any more.
    async fn prolong(&self, candidate: &Candidate, token: u64) -> Result<Result<Lease, Loss>> {
        let sent = now();
        let beat = self.beat(candidate.process.node, ATTEMPT, None).await?;
        if is_lease_over(&beat) || is_node_gone(&beat) {
            return Ok(Err(Loss::LeaseEnded));
        }
        let lease = Lease::new(sent, &beat.success()?, self.ttl_max)?;
        let request = Request::new(Method::GET, "registry", about(candidate.env, &candidate.name));
        let answer = self.ask(&request, PATIENCE).await?;
        if answer.is_free() {
            return Ok(Err(Loss::Removed));
        }
        let entry = answer.success()?.body;
        let leads = holder(&entry)? == candidate.process && number(&entry, "revision")? == token;
        Ok(leads.then_some(lease).ok_or(Loss::Removed))
    }

    /// Waits for a change, but not for ever. An outage is no change.
    async fn is_unchanged(&self, candidate: &Candidate, revision: u64) -> bool {
        let mut query = about(candidate.env, &candidate.name);
        query.push(("after", revision.to_string()));
        query.push(("wait", NAME_WAIT.as_secs().to_string()));
        let request = Request { wait: NAME_WAIT, ..Request::new(Method::GET, "registry", query) };
        let answer = self.ask(&request, NAME_WAIT + ATTEMPT).await;
        known(candidate, answer).is_none_or(|answer| answer.status == StatusCode::NOT_MODIFIED)
    }
}

fn leader_prefix(env: u64, process: Holder) -> String {
    format!("{env}/{}/{}/", process.node, process.process)
}

/// What a replica decided, if one did.
fn known(candidate: &Candidate, answer: Result<Answer>) -> Option<Answer> {
    answer.inspect_err(|error| log::warn!("'{}' has to wait: {error:#}", candidate.name)).ok()
}
