//! What a node knows about the tickets of its processes. `lead` sends the requests.
//!
//! ```text
//! Unsent -> Waiting -> Granted -> Leading -> Lost
//!   | ^________|__________|
//!   +-> Refused
//! ```
//!
//! 1. A ticket stays in the table until its process has ended. Only then is a lock released that
//!    the process was told about.
//! 2. A process begins only with a recent proof, and is told to end a tenth of the lease before the
//!    last proof does (docs/internals/clients.md).
//! 3. A list says nothing about a ticket that has changed here since the list was requested.
//! 4. Only tickets of this node's processes are released. Their ids are consecutive, so a range
//!    identifies them, however late the copy of an acquire arrives.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    mem::take,
    time::Duration,
};

use tokio::sync::watch;

use crate::{
    attempts::PAUSE_MAX,
    bid::Candidate,
    ending::{Ending, Outcome},
    lease::{now, Beat, Lease, Summary},
    marks::Marks,
};

/// Of one request.
const ITEMS_MAX: usize = 128;
/// If more leaders wait for their release, those that ended alike share a request.
const SINGLES_MAX: usize = 32;
const TOKENS_MODULUS: u64 = 1 << 53;

/// What has become of a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// With the fencing token. Later leaders have higher ones.
    Leads(u64),
    /// The process has led, and has to end immediately.
    Lost(Loss),
    Refused(String),
}

/// Why a leader has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Removed,
    LeaseEnded,
    NoProof,
}

impl Loss {
    pub fn outcome(self) -> Outcome {
        match self {
            Self::Removed => Outcome::Stopped,
            Self::LeaseEnded | Self::NoProof => Outcome::LeaseNotRenewed,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Removed => "the name was moved, paused, removed or replaced",
            Self::LeaseEnded => "the lease of this node has ended",
            Self::NoProof => "callsign has not confirmed the name in time",
        })
    }
}

/// The state of a ticket in the cluster, with its token.
#[derive(Clone, Copy)]
pub(crate) enum State {
    Waiting,
    Held(u64),
    Lost(Option<u64>),
}

/// The result of an acquire.
pub(crate) enum Acquired {
    Ticket(State),
    Later,
    Refused(String),
}

pub(crate) struct List {
    pub requested: Duration,
    /// False: it has only the tickets that have changed.
    pub is_complete: bool,
    pub states: HashMap<Candidate, State>,
}

/// A part of a request.
pub(crate) enum Item {
    /// With a token, it ends only that grant.
    Release(Candidate, Option<u64>),
    Acquire(Candidate, Marks),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Its acquire is queued, paused or not answered yet.
    Unsent,
    Waiting,
    /// The process is not told yet.
    Granted(u64),
    Leading(u64),
    Lost(u64),
    /// An earlier attempt may have made a ticket in spite of that.
    Refused,
}

struct Ticket {
    stage: Stage,
    marks: Marks,
    entered: Duration,
    changed: Duration,
    proof: Option<Lease>,
    ending: Option<Ending>,
    turn: watch::Sender<Option<Turn>>,
}

#[derive(Default)]
pub(crate) struct Tickets {
    all: HashMap<Candidate, Ticket>,
    /// Tickets that count in the summary, and need no proof: those of other clients, those of
    /// leaders that have yet to end, and those whose release is not answered yet.
    passive: HashMap<Candidate, State>,
    /// The lowest and the highest process that has entered.
    processes: Option<(u64, u64)>,
    /// The cluster has carried out a request for locks, so a late copy may follow.
    is_in_use: bool,
    releases: HashMap<Candidate, Option<u64>>,
    /// Of former leaders, with their tokens, until their release is answered.
    endings: HashMap<Candidate, (u64, Ending)>,
    acquires: VecDeque<Candidate>,
    paused: Vec<Candidate>,
    /// When the paused acquires are sent.
    resumption: Option<Duration>,
    /// `None`: there was no heartbeat since the lease began.
    beat: Option<Beat>,
    /// No leader has to end before this time.
    first_stop: Option<Duration>,
}

impl State {
    /// A release with this token ends no later grant.
    fn token(self) -> Option<u64> {
        match self {
            Self::Waiting => Some(0),
            Self::Held(token) => Some(token),
            Self::Lost(token) => token,
        }
    }
}

impl Ticket {
    fn set(&mut self, stage: Stage) {
        self.stage = stage;
        self.changed = now();
    }

    fn tell(&mut self, stage: Stage, turn: Turn) {
        if let Turn::Lost(loss) = turn {
            self.note_end(loss.outcome());
        }
        self.set(stage);
        self.turn.send_replace(Some(turn));
    }

    /// The first ending stays. A leader's ticket has not changed since its work began.
    fn note_end(&mut self, outcome: Outcome) {
        if !matches!(self.stage, Stage::Leading(_)) {
            return;
        }
        let ended = match outcome {
            // The node may have been suspended since its last proof.
            Outcome::LeaseNotRenewed => self.proof.map_or(self.changed, |lease| lease.sent()),
            _ => now(),
        };
        self.ending.get_or_insert(Ending { outcome, duration: ended.saturating_sub(self.changed) });
    }

    /// Whether the cluster has it, as far as this node knows.
    fn exists(&self) -> bool {
        self.state().is_some()
    }

    fn state(&self) -> Option<State> {
        match self.stage {
            Stage::Waiting => Some(State::Waiting),
            Stage::Granted(token) | Stage::Leading(token) => Some(State::Held(token)),
            Stage::Unsent | Stage::Lost(_) | Stage::Refused => None,
        }
    }
}

impl Tickets {
    pub fn contains(&self, candidate: &Candidate) -> bool {
        self.all.contains_key(candidate)
    }

    /// Whether the cluster can have news about a ticket.
    pub fn expects_news(&self) -> bool {
        let may_get_copies = self.is_in_use && self.beat.is_some();
        may_get_copies || self.all.values().any(Ticket::exists)
    }

    /// Whether another client has tickets under the lease of this node.
    pub fn is_shared(&self) -> bool {
        self.passive.keys().any(|candidate| !self.is_own(candidate))
    }

    /// Queues an acquire, unless the candidate has a ticket.
    pub fn enter(&mut self, candidate: &Candidate, marks: Marks) -> watch::Receiver<Option<Turn>> {
        if let Some(ticket) = self.all.get(candidate) {
            return ticket.turn.subscribe();
        }
        let process = candidate.process.process;
        let (lowest, highest) = self.processes.unwrap_or((process, process));
        self.processes = Some((lowest.min(process), highest.max(process)));
        let (turn, told) = watch::channel(None);
        let entered = now();
        let ticket = Ticket {
            stage: Stage::Unsent,
            marks,
            entered,
            changed: entered,
            proof: None,
            ending: None,
            turn,
        };
        self.all.insert(candidate.clone(), ticket);
        self.acquires.push_back(candidate.clone());
        told
    }

    pub fn note_end(&mut self, candidate: &Candidate, outcome: Outcome) {
        if let Some(ticket) = self.all.get_mut(candidate) {
            ticket.note_end(outcome);
        }
    }

    /// Changes the outcome of a leader that has stopped, and keeps its duration.
    pub fn revise_stop(&mut self, candidate: &Candidate, outcome: Outcome) {
        let ending = self.all.get_mut(candidate).and_then(|ticket| ticket.ending.as_mut());
        if let Some(ending) = ending
            && ending.outcome == Outcome::Stopped
        {
            ending.outcome = outcome;
        }
    }

    /// Returns whether there is an ending to send. All processes must have stopped.
    pub fn note_end_of_all(&mut self, outcome: Outcome) -> bool {
        self.all.values_mut().for_each(|ticket| ticket.note_end(outcome));
        // A request that was in flight has stopped with them.
        for (candidate, (token, _)) in &self.endings {
            self.releases.insert(candidate.clone(), Some(*token));
        }
        !self.endings.is_empty() || self.all.values().any(|ticket| ticket.ending.is_some())
    }

    /// Whether the release of this former leader is not answered yet.
    pub fn is_ending(&self, candidate: &Candidate) -> bool {
        self.endings.contains_key(candidate)
    }

    /// For a request with items of one call of `take_items`.
    pub fn ending_of(&self, items: &[Item]) -> Option<Ending> {
        let endings = items.iter().map(|item| match item {
            Item::Release(candidate, _) => self.endings.get(candidate).map(|(_, ending)| *ending),
            Item::Acquire(..) => None,
        });
        endings.collect::<Option<Vec<_>>>()?.into_iter().min_by_key(|ending| ending.duration)
    }

    /// Queues a release. The process must have ended.
    pub fn remove(&mut self, candidate: &Candidate) {
        self.note_end(candidate, Outcome::Stopped);
        let Some(ticket) = self.all.remove(candidate) else { return };
        if let Some(state) = ticket.state() {
            self.passive.insert(candidate.clone(), state);
        }
        let token = match ticket.stage {
            Stage::Unsent | Stage::Waiting => None,
            Stage::Granted(token) | Stage::Leading(token) | Stage::Lost(token) => Some(token),
            // The release would be refused too. The next proof finds a ticket, if there is one.
            Stage::Refused => return,
        };
        if let Some(ended) = token.zip(ticket.ending) {
            self.endings.insert(candidate.clone(), ended);
        }
        self.releases.insert(candidate.clone(), token);
    }

    /// All processes must have stopped.
    pub fn remove_all(&mut self) {
        for candidate in self.candidates(|_| true) {
            self.remove(&candidate);
        }
    }

    /// When `take_items` has more, if nothing else happens.
    pub fn resumption(&self) -> Option<Duration> {
        self.resumption
    }

    /// The next request. No acquire overtakes a release.
    pub fn take_items(&mut self) -> Vec<Item> {
        if self.resumption.take_if(|time| *time <= now()).is_some() {
            let mut paused = take(&mut self.paused);
            paused.sort_by_key(|candidate| self.all.get(candidate).map(|ticket| ticket.entered));
            self.acquires.extend(paused);
        }
        let mut items = Vec::new();
        for candidate in self.next_releases() {
            let token = self.releases.remove(&candidate).flatten();
            items.push(Item::Release(candidate, token));
        }
        if !self.releases.is_empty() || self.ending_of(&items).is_some() {
            return items;
        }
        self.add_acquires(&mut items);
        items
    }

    /// Adds the first acquire, and others with its marks. The rest keep their order.
    fn add_acquires(&mut self, items: &mut Vec<Item>) {
        let mut marks = None;
        let mut others = Vec::new();
        while items.len() < ITEMS_MAX {
            let Some(candidate) = self.acquires.pop_front() else { break };
            let Some(ticket) = self.all.get_mut(&candidate) else { continue };
            let wanted = *marks.get_or_insert(ticket.marks);
            if ticket.marks != wanted {
                others.push(candidate);
                continue;
            }
            ticket.proof = self.beat.map(|beat| beat.lease);
            items.push(Item::Acquire(candidate, wanted));
        }
        for candidate in others.into_iter().rev() {
            self.acquires.push_front(candidate);
        }
    }

    /// Releases that can share their headers. Waiters go first, so that none is granted the lock.
    fn next_releases(&self) -> Vec<Candidate> {
        let outcome_of =
            |candidate: &Candidate| self.endings.get(candidate).map(|(_, ending)| ending.outcome);
        let with = |outcome, count| -> Vec<Candidate> {
            let alike = self.releases.keys().filter(|candidate| outcome_of(candidate) == outcome);
            alike.take(count).cloned().collect()
        };
        let waiters = with(None, ITEMS_MAX);
        if !waiters.is_empty() {
            return waiters;
        }
        let count = if self.releases.len() > SINGLES_MAX { ITEMS_MAX } else { 1 };
        with(self.releases.keys().find_map(outcome_of), count)
    }

    /// The cluster has carried out or refused these items.
    pub fn forget_endings(&mut self, items: &[Item]) {
        for item in items {
            if let Item::Release(candidate, _) = item {
                self.endings.remove(candidate);
            }
        }
    }

    /// Takes back the items of a request whose outcome is unknown.
    pub fn give_items(&mut self, items: Vec<Item>) {
        for item in items.into_iter().rev() {
            match item {
                Item::Release(candidate, token) => {
                    self.releases.entry(candidate).or_insert(token);
                }
                Item::Acquire(candidate, _) => self.acquires.push_front(candidate),
            }
        }
    }

    /// The cluster has carried out a request with acquires or releases.
    pub fn on_accepted(&mut self, items: &[Item]) {
        self.is_in_use = true;
        for item in items {
            if let Item::Release(candidate, _) = item {
                self.passive.remove(candidate);
            }
        }
    }

    pub fn on_acquired(&mut self, candidate: &Candidate, result: Acquired) {
        let Some(ticket) = self.all.get_mut(candidate) else { return };
        match result {
            Acquired::Ticket(State::Waiting) => ticket.set(Stage::Waiting),
            Acquired::Ticket(State::Held(token)) => {
                ticket.set(Stage::Granted(token));
                self.begin(candidate);
            }
            Acquired::Ticket(State::Lost(token)) => {
                self.releases.insert(candidate.clone(), token);
                self.pause(candidate);
            }
            Acquired::Later => self.pause(candidate),
            Acquired::Refused(why) => ticket.tell(Stage::Refused, Turn::Refused(why)),
        }
    }

    /// True: the heartbeat proves all tickets. False: that needs a list.
    pub fn on_beat(&mut self, beat: Beat) -> bool {
        self.beat = Some(beat);
        self.on_summary(beat.tickets, beat.lease)
    }

    /// Proves all tickets if they match a summary from after the heartbeat of `proof` arrived.
    pub fn on_summary(&mut self, summary: Summary, proof: Lease) -> bool {
        if summary != self.summary() {
            return false;
        }
        self.prove(self.candidates(Ticket::exists), proof);
        true
    }

    /// `proof` is from a heartbeat that was answered before the list was requested.
    pub fn on_list(&mut self, list: &List, proof: Option<Lease>) {
        if list.is_complete {
            self.passive.clear();
        }
        let mut found = Vec::new();
        for (candidate, &state) in &list.states {
            match self.all.get(candidate) {
                Some(ticket) if ticket.exists() && ticket.changed < list.requested => {
                    self.update(candidate, Some(state));
                    found.push(candidate.clone());
                }
                None if self.is_own(candidate) => {
                    self.releases.entry(candidate.clone()).or_insert(state.token());
                }
                _ => {}
            }
            if self.is_passive(candidate) {
                self.passive.insert(candidate.clone(), state);
            }
        }
        if list.is_complete {
            let is_older = |ticket: &Ticket| ticket.exists() && ticket.changed < list.requested;
            for candidate in self.candidates(is_older) {
                if !list.states.contains_key(&candidate) {
                    self.update(&candidate, None);
                }
            }
        }
        match proof {
            Some(lease) => self.prove(found, lease),
            None => found.iter().for_each(|candidate| self.begin(candidate)),
        }
    }

    /// The lease had ended at some time after `requested`, and all tickets with it.
    pub fn on_lease_over(&mut self, requested: Duration) {
        // The cluster may be another one now, which only a new heartbeat shows.
        self.beat = None;
        self.on_list(&List { requested, is_complete: true, states: HashMap::new() }, None);
    }

    /// The node has moved to another cluster, and dropped its requests. Leaders end, and the other
    /// candidates ask again.
    pub fn on_move(&mut self) {
        self.beat = None;
        self.passive.clear();
        self.endings.clear();
        self.acquires.clear();
        self.paused.clear();
        for candidate in self.candidates(|_| true) {
            let Some(ticket) = self.all.get_mut(&candidate) else { continue };
            ticket.proof = None;
            match ticket.stage {
                Stage::Leading(token) => ticket.tell(Stage::Lost(token), Turn::Lost(Loss::NoProof)),
                Stage::Unsent | Stage::Waiting | Stage::Granted(_) => self.pause(&candidate),
                Stage::Lost(_) | Stage::Refused => {}
            }
        }
    }

    /// Repeats the acquires of the waiters, which keep their places or learn why they cannot.
    pub fn repeat_acquires(&mut self) {
        for candidate in self.candidates(|ticket| ticket.stage == Stage::Waiting) {
            self.pause(&candidate);
        }
    }

    /// Tells the leaders to end whose proof is too old. Returns when the next one may have to.
    pub fn end_overdue(&mut self) -> Option<Duration> {
        let time = now();
        if self.first_stop.is_some_and(|stop| stop <= time) {
            self.first_stop = None;
            for ticket in self.all.values_mut() {
                let Stage::Leading(token) = ticket.stage else { continue };
                match ticket.proof.filter(|lease| time < lease.stop) {
                    Some(lease) => lower(&mut self.first_stop, lease.stop),
                    None => ticket.tell(Stage::Lost(token), Turn::Lost(Loss::NoProof)),
                }
            }
        }
        self.first_stop
    }

    /// The cluster has the ticket in this state, or not at all.
    fn update(&mut self, candidate: &Candidate, state: Option<State>) {
        let Some(ticket) = self.all.get_mut(candidate) else { return };
        match (ticket.stage, state) {
            (Stage::Leading(own) | Stage::Granted(own), Some(State::Held(token)))
                if own == token => {}
            (Stage::Leading(own), Some(State::Lost(_))) => {
                ticket.tell(Stage::Lost(own), Turn::Lost(Loss::Removed))
            }
            // Only a release or the end of its lease deletes a ticket.
            (Stage::Leading(own), _) => ticket.tell(Stage::Lost(own), Turn::Lost(Loss::LeaseEnded)),
            (Stage::Waiting, Some(State::Waiting)) => {}
            (Stage::Waiting, Some(State::Held(token))) => ticket.set(Stage::Granted(token)),
            // The process has not begun, so it can wait again.
            (_, Some(State::Lost(token))) => {
                self.releases.insert(candidate.clone(), token);
                self.pause(candidate);
            }
            // The grant may outlast its lease, and would delay the next one.
            (Stage::Granted(own), _) => {
                self.releases.insert(candidate.clone(), Some(own));
                self.pause(candidate);
            }
            _ => self.pause(candidate),
        }
    }

    fn prove(&mut self, candidates: Vec<Candidate>, lease: Lease) {
        self.end_overdue();
        for candidate in candidates {
            let Some(ticket) = self.all.get_mut(&candidate) else { continue };
            if !ticket.exists() {
                continue;
            }
            ticket.proof = Some(lease);
            lower(&mut self.first_stop, lease.stop);
            self.begin(&candidate);
        }
    }

    /// Lets the process lead if it has the lock and enough time.
    fn begin(&mut self, candidate: &Candidate) {
        let Some(ticket) = self.all.get_mut(candidate) else { return };
        let Stage::Granted(token) = ticket.stage else { return };
        let (Some(lease), Some(beat)) = (ticket.proof, self.beat) else { return };
        if beat.precedes_restore(token) {
            return;
        }
        if (beat.doubt_until..lease.begin).contains(&now()) {
            ticket.tell(Stage::Leading(token), Turn::Leads(token));
            lower(&mut self.first_stop, lease.stop);
        }
    }

    /// Sends the acquire again after a pause.
    fn pause(&mut self, candidate: &Candidate) {
        let Some(ticket) = self.all.get_mut(candidate) else { return };
        ticket.set(Stage::Unsent);
        self.paused.push(candidate.clone());
        self.resumption.get_or_insert(now() + PAUSE_MAX);
    }

    fn is_own(&self, candidate: &Candidate) -> bool {
        let process = candidate.process.process;
        self.processes.is_some_and(|(lowest, highest)| (lowest..=highest).contains(&process))
    }

    fn is_passive(&self, candidate: &Candidate) -> bool {
        match self.all.get(candidate) {
            Some(ticket) => matches!(ticket.stage, Stage::Lost(_)),
            None => true,
        }
    }

    fn candidates(&self, fits: impl Fn(&Ticket) -> bool) -> Vec<Candidate> {
        let found = self.all.iter().filter(|(_, ticket)| fits(ticket));
        found.map(|(candidate, _)| candidate.clone()).collect()
    }

    fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        let active = self.all.values().filter_map(Ticket::state);
        for state in active.chain(self.passive.values().copied()) {
            match state {
                State::Waiting => summary.waiting += 1,
                State::Held(token) => {
                    summary.held += 1;
                    summary.tokens = summary.tokens.wrapping_add(token) % TOKENS_MODULUS;
                }
                State::Lost(_) => summary.lost += 1,
            }
        }
        summary
    }
}

fn lower(limit: &mut Option<Duration>, time: Duration) {
    *limit = Some(limit.map_or(time, |limit| limit.min(time)));
}
