//! One process at a time under a name, with the locks of the replicas: docs/locks.md.
//!
//! All leaders and candidates of a node share its lease, its heartbeats and one long poll. The node
//! outlives its locks, so each is released when its process has ended. `tickets` decides what the
//! responses mean for the processes.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use anyhow::{bail, ensure, Context, Result};
use reqwest::Method;
use serde_json::{json, Value};
use tokio::{
    sync::{watch, Mutex as AsyncMutex, Notify},
    time::{sleep, timeout},
};

pub use crate::tickets::{Loss, Turn};
use crate::{
    attempts::{ATTEMPT, PAUSE_MAX},
    bid::Candidate,
    callsign::{holder, number, Answer, Callsign, Request, PATIENCE},
    ending::Outcome,
    lease::{is_lease_over, is_node_gone, now, Lease, Summary, Tenure},
    marks::Marks,
    tickets::{Acquired, Item, List, State, Tickets},
};

/// How often the deadlines are checked. Timers stand still while the machine is suspended.
const TICK: Duration = Duration::from_millis(200);

/// How long another way to free a name waits for the releases that say how their work ended.
const ENDING_WAIT: Duration = Duration::from_millis(500);

/// Refusals of an acquire that pass.
const PASSING: [&str; 5] =
    ["name_claimed", "node_not_found", "node_down", "incarnation_ended", "too_many_locks"];

/// The locks of one node.
pub struct Locks {
    node: u64,
    tickets: Mutex<Tickets>,
    /// There may be something to send.
    changed: Notify,
    /// A request with acquires or releases was answered.
    answered: Notify,
    /// Where the next changes begin. It is locked during each request that changes `tickets`,
    /// except for the complete list of a proof.
    cursor: AsyncMutex<Option<u64>>,
}

/// One call of `lead`.
pub struct Entrant {
    /// The process has asked for this name before.
    pub is_repeated: bool,
    told: watch::Receiver<Option<Turn>>,
}

/// From the last page of a list.
struct ListEnd {
    /// Where the next changes begin.
    after: u64,
    summary: Summary,
}

enum Polled {
    News,
    /// With the `after` of the next poll.
    NothingUntil(Option<u64>),
}

impl Entrant {
    /// Waits until the process leads, or cannot. An outage prolongs the wait.
    pub async fn turn(&mut self) -> Turn {
        let turn = self.told.wait_for(Option::is_some).await;
        turn.ok().and_then(|turn| turn.clone()).unwrap_or(Turn::Lost(Loss::Removed))
    }

    /// Returns when the leader has to end immediately.
    pub async fn lost(&mut self) -> Loss {
        let turn = self.told.wait_for(|turn| matches!(turn, Some(Turn::Lost(_)))).await;
        match turn.as_deref() {
            Ok(Some(Turn::Lost(loss))) => *loss,
            _ => Loss::Removed, // by `Locks::release`
        }
    }
}

impl Locks {
    pub fn new(node: u64) -> Self {
        Self {
            node,
            tickets: Mutex::default(),
            changed: Notify::new(),
            answered: Notify::new(),
            cursor: AsyncMutex::default(),
        }
    }

    /// Asks for the lock. Call `release` after every turn, or without one.
    pub fn enter(&self, candidate: &Candidate) -> Entrant {
        self.enter_with(candidate, Marks::None)
    }

    /// As `enter`. A ticket keeps the marks of its first call.
    pub fn enter_with(&self, candidate: &Candidate, marks: Marks) -> Entrant {
        let mut tickets = self.tickets();
        let is_repeated = tickets.contains(candidate);
        let told = tickets.enter(candidate, marks);
        self.changed.notify_one();
        Entrant { is_repeated, told }
    }

    /// Gives up the lock, or the place in its queue, as soon as a replica is reached. The process
    /// must have ended.
    pub fn release(&self, candidate: &Candidate) {
        self.tickets().remove(candidate);
        self.changed.notify_one();
    }

    /// Records for the release how the work of a leader has ended, unless it had lost its lock.
    pub fn note_end(&self, candidate: &Candidate, outcome: Outcome) {
        self.tickets().note_end(candidate, outcome);
    }

    /// Replaces the outcome `Stopped` before the release, if the stop was a part of a failure.
    pub fn revise_stop(&self, candidate: &Candidate, outcome: Outcome) {
        self.tickets().revise_stop(candidate, outcome);
    }

    /// As `release`, but waits briefly for the response if the process has led.
    pub async fn release_and_wait(&self, candidate: &Candidate) {
        self.release(candidate);
        let released = async {
            loop {
                let answered = self.answered.notified();
                if !self.tickets().is_ending(candidate) {
                    return;
                }
                answered.await;
            }
        };
        let _ = timeout(ENDING_WAIT, released).await;
    }

    /// Releases the locks of a node that is about to leave, because the end of its lease cannot say
    /// how each has ended. Call it when all processes have stopped.
    pub async fn end_all(&self, callsign: &Callsign, outcome: Outcome) {
        let has_endings = self.tickets().note_end_of_all(outcome);
        if !has_endings || self.tickets().is_shared() {
            return; // `prepare_to_leave` releases the tickets of a shared lease
        }
        self.release_all(callsign, ENDING_WAIT).await;
    }

    async fn release_all(&self, callsign: &Callsign, limit: Duration) {
        self.tickets().remove_all();
        let releases = async { while self.send_next(callsign).await {} };
        let _ = timeout(limit, releases).await;
    }

    /// Does the work of all candidates. `Callsign::keep_lease` must run too. Never returns.
    pub async fn serve(&self, callsign: &Callsign, tenure: &Tenure) {
        tenure.begun().await;
        loop {
            callsign.moves().during(callsign.era(), self.serve_in_cluster(callsign, tenure)).await;
            self.tickets().on_move();
            *self.cursor.lock().await = None;
        }
    }

    async fn serve_in_cluster(&self, callsign: &Callsign, tenure: &Tenure) {
        // Requests that wait must not delay a proof, and neither must delay a deadline. The proof
        // is first, so that the first acquire finds a heartbeat.
        tokio::join!(
            self.prove(callsign, tenure),
            self.exchange(callsign, tenure),
            self.keep_deadlines(),
            self.follow_ends(tenure)
        );
    }

    /// Call it when all processes have stopped. False: the lease must be left to expire, because
    /// revoking it would release the locks of another client. This releases the node's own instead.
    pub async fn prepare_to_leave(&self, callsign: &Callsign) -> bool {
        if !self.tickets().is_shared() {
            return true;
        }
        self.release_all(callsign, ATTEMPT).await;
        false
    }

    fn tickets(&self) -> MutexGuard<'_, Tickets> {
        self.tickets.lock().unwrap()
    }

    async fn keep_deadlines(&self) {
        loop {
            let next = self.tickets().end_overdue();
            sleep(next.map_or(TICK, |stop| stop.saturating_sub(now()).min(TICK))).await;
        }
    }

    async fn follow_ends(&self, tenure: &Tenure) {
        loop {
            let sent = tenure.next_end().await;
            self.tickets().on_lease_over(sent);
            self.changed.notify_one();
        }
    }

    /// Compares each heartbeat with the tickets, and lists them if there is a difference.
    async fn prove(&self, callsign: &Callsign, tenure: &Tenure) {
        let mut beats = tenure.last_beat.subscribe();
        beats.mark_changed();
        while beats.changed().await.is_ok() {
            let Some(beat) = *beats.borrow_and_update() else { continue };
            if beat.era != callsign.era() {
                continue;
            }
            if self.tickets().on_beat(beat) {
                self.changed.notify_one(); // a new lease needs a poll
                continue;
            }
            if let Err(error) = self.prove_by_list(callsign, beat.lease).await {
                log::warn!("the locks of this node cannot be confirmed: {error:#}");
            }
            self.changed.notify_one();
        }
    }

    /// Lists all tickets only if the changes do not explain the summary.
    async fn prove_by_list(&self, callsign: &Callsign, lease: Lease) -> Result<()> {
        // A request that is stuck must not prevent the proof.
        if let Ok(cursor) = timeout(lease.ttl / 5, self.cursor.lock()).await {
            let end = self.list(callsign, *cursor, Some(lease)).await?;
            if cursor.is_none() {
                return Ok(()); // the list was complete
            }
            if let Some(end) = end
                && self.tickets().on_summary(end.summary, lease)
            {
                return Ok(());
            }
        }
        self.list(callsign, None, Some(lease)).await?;
        Ok(())
    }

    /// Sends acquires and releases, and reads the news. It does one at a time, so that no news
    /// arrives before the response to its acquire. The long poll only says that there is news.
    async fn exchange(&self, callsign: &Callsign, tenure: &Tenure) {
        // It is never dropped early: the replicas would pass over the tickets of this node.
        let mut poll = Box::pin(self.wait_for_news(callsign, tenure, None));
        loop {
            let cursor = self.cursor.lock().await;
            if self.send_next(callsign).await {
                self.changed.notify_one();
            }
            drop(cursor);
            let resumption = self.tickets().resumption();
            let pause = resumption.unwrap_or_default().saturating_sub(now());
            let expects_news = self.tickets().expects_news();
            tokio::select! {
                () = self.changed.notified() => {}
                () = sleep(pause), if resumption.is_some() => {}
                polled = &mut poll, if expects_news => {
                    let mut cursor = self.cursor.lock().await;
                    *cursor = match polled {
                        Polled::News => self.read_news(callsign, *cursor).await,
                        Polled::NothingUntil(next) => next,
                    };
                    poll = Box::pin(self.wait_for_news(callsign, tenure, *cursor));
                }
            }
        }
    }

    /// An outage is no news, but a refusal is.
    async fn wait_for_news(
        &self,
        callsign: &Callsign,
        tenure: &Tenure,
        after: Option<u64>,
    ) -> Polled {
        let path = self.list_path();
        let mut request = list_request(&path, after);
        request.wait = tenure.begin_poll();
        request.query.push(("wait", request.wait.as_secs().to_string()));
        let Ok(answer) = callsign.ask_repeatable(&request, request.wait + PATIENCE).await else {
            return Polled::NothingUntil(after);
        };
        match answer.body["locks"].as_array() {
            Some(locks) if locks.is_empty() => {
                tenure.yield_to_heartbeat().await;
                Polled::NothingUntil(answer.body["after"].as_u64())
            }
            Some(_) => Polled::News,
            None if is_lease_over(&answer) || is_node_gone(&answer) => Polled::News,
            None => {
                sleep(PAUSE_MAX).await;
                Polled::News
            }
        }
    }

    /// Returns where the next news begins.
    async fn read_news(&self, callsign: &Callsign, after: Option<u64>) -> Option<u64> {
        match self.list(callsign, after, None).await {
            Ok(end) => end.map(|end| end.after),
            Err(error) => {
                log::warn!("processes that want to lead have to wait: {error:#}");
                self.tickets().repeat_acquires();
                sleep(PAUSE_MAX).await;
                None
            }
        }
    }

    /// Reads all tickets, or those that have changed. `None`: the lease has ended.
    async fn list(
        &self,
        callsign: &Callsign,
        mut after: Option<u64>,
        proof: Option<Lease>,
    ) -> Result<Option<ListEnd>> {
        let path = self.list_path();
        let patience = proof.map_or(PATIENCE, |lease| (lease.ttl / 2).min(ATTEMPT));
        let is_complete = after.is_none();
        let mut list = List { requested: now(), is_complete, states: HashMap::new() };
        loop {
            let answer = callsign.ask_repeatable(&list_request(&path, after), patience).await?;
            if is_lease_over(&answer) || is_node_gone(&answer) {
                self.tickets().on_lease_over(list.requested);
                return Ok(None);
            }
            let page = answer.success()?.body;
            for ticket in page["locks"].as_array().context("the answer has no locks")? {
                list.states.insert(candidate_of(ticket)?, state_of(ticket)?);
            }
            let next = number(&page, "after")?;
            if page["more"] != true {
                self.tickets().on_list(&list, proof);
                return Ok(Some(ListEnd { after: next, summary: Summary::of(&page["summary"]) }));
            }
            after = Some(next);
        }
    }

    fn list_path(&self) -> String {
        format!("nodes/{}/locks", self.node)
    }

    /// False: there was nothing to send.
    async fn send_next(&self, callsign: &Callsign) -> bool {
        let items = self.tickets().take_items();
        let has_items = !items.is_empty();
        self.send_all(callsign, items).await;
        has_items
    }

    /// One bad item makes the replica refuse the whole request. Then each is sent alone.
    async fn send_all(&self, callsign: &Callsign, mut items: Vec<Item>) {
        let mut count = items.len();
        while !items.is_empty() {
            let part = &items[..count];
            let request = Request {
                body: Some(request_body(self.node, part)),
                ending: self.tickets().ending_of(part),
                marks: marks_of(part),
                ..Request::new(Method::POST, "locks", vec![])
            };
            let answer = match callsign.ask_repeatable(&request, PATIENCE).await {
                Ok(answer) => answer,
                Err(error) => {
                    log::warn!("processes that want to lead have to wait: {error:#}");
                    self.tickets().give_items(items);
                    return;
                }
            };
            let is_refused = !answer.status.is_success() && !answer.lacks_route();
            if is_refused && count > 1 {
                count = 1;
                continue;
            }
            self.on_response(part, &answer);
            items.drain(..count);
        }
    }

    /// A release that was refused is repeated by the next proof.
    fn on_response(&self, items: &[Item], answer: &Answer) {
        let acquires = items.iter().filter_map(|item| match item {
            Item::Acquire(candidate, _) => Some(candidate),
            Item::Release(..) => None,
        });
        let mut tickets = self.tickets();
        tickets.forget_endings(items);
        self.answered.notify_waiters();
        if answer.status.is_success() {
            tickets.on_accepted(items);
        }
        for (index, candidate) in acquires.enumerate() {
            let result = result_of(answer, index)
                .unwrap_or_else(|error| Acquired::Refused(format!("{error:#}")));
            tickets.on_acquired(candidate, result);
        }
    }
}

fn list_request(path: &str, after: Option<u64>) -> Request<'_> {
    let query = after.map(|after| ("after", after.to_string()));
    Request::new(Method::GET, path, query.into_iter().collect())
}

/// The acquires of a request have the same marks, and follow its releases.
fn marks_of(items: &[Item]) -> Marks {
    match items.last() {
        Some(Item::Acquire(_, marks)) => *marks,
        _ => Marks::None,
    }
}

fn request_body(node: u64, items: &[Item]) -> Value {
    let describe = |Candidate { env, name, process }: &Candidate| json!({"env_id": env, "name": name, "process_id": process.process});
    let (mut releases, mut acquires) = (Vec::new(), Vec::new());
    for item in items {
        match item {
            Item::Acquire(candidate, _) => acquires.push(describe(candidate)),
            Item::Release(candidate, token) => {
                let mut release = describe(candidate);
                if let Some(token) = token {
                    release["token"] = json!(token);
                }
                releases.push(release);
            }
        }
    }
    let mut body = json!({"node_id": node});
    for (member, list) in [("release", releases), ("acquire", acquires)] {
        if !list.is_empty() {
            body[member] = list.into();
        }
    }
    body
}

/// Of the acquire with this index. An error is a refusal that lasts.
fn result_of(answer: &Answer, index: usize) -> Result<Acquired> {
    if is_lease_over(answer) {
        return Ok(Acquired::Later);
    }
    ensure!(answer.status.is_success(), answer.error());
    let result = &answer.body["acquire"][index];
    if result["state"] != "refused" {
        return state_of(result).map(Acquired::Ticket);
    }
    let code = result["code"].as_str().unwrap_or_default();
    ensure!(PASSING.contains(&code), "callsign refuses the lock ({code})");
    Ok(Acquired::Later)
}

fn state_of(ticket: &Value) -> Result<State> {
    match ticket["state"].as_str() {
        Some("waiting") => Ok(State::Waiting),
        Some("held") => number(ticket, "token").map(State::Held),
        Some("lost") => Ok(State::Lost(ticket["token"].as_u64())),
        _ => bail!("the answer has no known state of a lock"),
    }
}

fn candidate_of(ticket: &Value) -> Result<Candidate> {
    let name = ticket["name"].as_str().context("the answer has no name")?;
    Ok(Candidate { env: number(ticket, "env_id")?, name: name.into(), process: holder(ticket)? })
}
