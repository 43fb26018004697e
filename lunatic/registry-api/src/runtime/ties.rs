//! Ties between a process of this node and one of another: links, monitors and waiting requests.
//!
//! 1. Both nodes have a record of a tie. When a process ends, its node tells the other one, after
//!    all messages that the process has sent.
//! 2. A tie is reported at most once, and never after it was removed.
//! 3. If the other node leaves the cluster, or a message to it may be lost, the ties with it break,
//!    and the epoch of the two nodes rises. A node that sees a later epoch breaks its side too, and
//!    refuses the new ties of earlier epochs.
//! 4. A tie that is newer than the failure continues in the new epoch. The node that raises the
//!    epoch asks the other one to keep it, and a node whose tie was refused adds it again. If neither
//!    has happened when a ping of the new epoch is acknowledged, the tie breaks.
//!
//! Memory: a record and a task for each tie, and the epoch of each node that has ever had one.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use lunatic_process::{env::Environment, DeathReason, Signal};
use serde::{Deserialize, Serialize};
use tokio::{sync::oneshot, task::AbortHandle, time::sleep};

use super::{
    departures,
    ends::{observe, End},
    node::control,
    peers::{self, Change, Request, Response},
};
use crate::lease::now;

/// Between two pings of a node with ties.
const PING_INTERVAL: Duration = Duration::from_secs(1);

static PEERS: Mutex<BTreeMap<u64, Peer>> = Mutex::new(BTreeMap::new());

pub(crate) type Tag = Option<i64>;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Key {
    pub env: u64,
    pub local: u64,
    pub remote: u64,
    pub role: Role,
}

/// What the local process is to the remote one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Role {
    Linked,
    Monitor,
    Monitored,
    Caller,
    Called,
}

/// How the local process learns of the end of the remote one.
pub(crate) enum Notice {
    None,
    Link(Tag),
    /// With the process id that the monitor was asked for.
    Monitor(u64),
    Caller(oneshot::Sender<End>),
}

struct Tie {
    environment: Arc<dyn Environment>,
    notice: Notice,
    /// The task that waits for the end of the local process.
    observer: AbortHandle,
    made: Duration,
    /// The last epoch in which it was added or kept.
    epoch: u64,
    /// Whether the other node is known to have got it.
    is_confirmed: bool,
}

#[derive(Default)]
struct Peer {
    node: u64,
    epoch: u64,
    epoch_began: Duration,
    /// The last epoch for which the other node has asked to keep a tie.
    announced: u64,
    /// No tie is left from an epoch before this one.
    settled: u64,
    ties: HashMap<Key, Tie>,
    is_pinged: bool,
}

impl Key {
    /// The key of the same tie on the other node.
    fn mirrored(self) -> Self {
        let role = match self.role {
            Role::Linked => Role::Linked,
            Role::Monitor => Role::Monitored,
            Role::Monitored => Role::Monitor,
            Role::Caller => Role::Called,
            Role::Called => Role::Caller,
        };
        Self { env: self.env, local: self.remote, remote: self.local, role }
    }
}

impl Tie {
    /// False for a request, whose reply may have been lost before the tie was made.
    fn may_be_added_again(&self, key: &Key) -> bool {
        !self.is_confirmed && key.role != Role::Caller
    }

    fn report(self, key: Key, end: End) {
        let reason = if end == End::Normal { DeathReason::Normal } else { DeathReason::Failure };
        match self.notice {
            Notice::None => {}
            Notice::Link(tag) => {
                self.environment.send(key.local, Signal::LinkDied(key.remote, tag, reason));
            }
            Notice::Monitor(id) => self.environment.send(key.local, Signal::ProcessDied(id)),
            Notice::Caller(caller) => drop(caller.send(end)),
        }
    }
}

impl Peer {
    fn request(&self, change: Change) -> Request {
        let from = control().map_or(0, |control| control.node_id());
        Request::Ties { from, epoch: self.epoch, change }
    }

    fn tell(&self, env: u64, change: Change) {
        let (node, sent) = (self.node, now());
        let pending = peers::send(node, env, self.request(change));
        tokio::spawn(async move {
            let response = pending.await;
            with_peer(node, |peer| {
                peer.note_response(response, sent);
                peer.note_outcome(change, response, sent);
            });
        });
    }

    fn note_response(&mut self, response: Response, sent: Duration) {
        match response {
            Response::Outdated(epoch) => self.follow_epoch(epoch),
            Response::Left => self.disconnect(sent, "has left the cluster", |_, _| false),
            Response::Lost => {
                // A request is older than its tie, so the lost message may have been its reply.
                let is_newer = |key: &Key, tie: &Tie| tie.made > sent && key.role != Role::Called;
                self.disconnect(sent, "has not acknowledged a message", is_newer);
            }
            Response::Done | Response::NoProcess | Response::Unsupported => {}
        }
    }

    /// Applies a response to the tie for which the change was sent.
    fn note_outcome(&mut self, change: Change, response: Response, sent: Duration) {
        let (Change::Add(key, _) | Change::Keep(key, _)) = change else { return };
        let Some(tie) = self.ties.get_mut(&key).filter(|tie| tie.made <= sent) else { return };
        match (change, response) {
            (Change::Add(..), Response::Done) => tie.is_confirmed = true,
            (Change::Add(..), Response::Unsupported) => self.refuse_tie(key),
            (Change::Add(..), Response::Outdated(_)) if tie.may_be_added_again(&key) => {
                tie.epoch = self.epoch;
                self.tell(key.env, change);
            }
            (Change::Keep(_, epoch), Response::Done) => tie.epoch = tie.epoch.max(epoch),
            _ => {}
        }
    }

    /// The node runs the published lunatic, without ties. A waiting request still ends when it leaves.
    fn refuse_tie(&mut self, key: Key) {
        if key.role == Role::Caller {
            return;
        }
        if let Some(tie) = self.take(key) {
            refuse_caller(&tie.environment, key.local, self.node);
        }
    }

    fn insert(
        &mut self,
        environment: Arc<dyn Environment>,
        key: Key,
        notice: Notice,
        is_confirmed: bool,
    ) {
        if let Some(tie) = self.ties.get_mut(&key) {
            tie.notice = notice;
            return;
        }
        let node = self.node;
        let end = observe(&environment, key.local);
        let observer = tokio::spawn(async move {
            let end = end.await;
            with_peer(node, |peer| peer.remove(key, Change::Ended(key, end)));
        });
        let (observer, made, epoch) = (observer.abort_handle(), now(), self.epoch);
        self.ties.insert(key, Tie { environment, notice, observer, made, epoch, is_confirmed });
        self.start_pings();
        departures::follow();
    }

    fn take(&mut self, key: Key) -> Option<Tie> {
        let tie = self.ties.remove(&key)?;
        tie.observer.abort();
        Some(tie)
    }

    fn remove(&mut self, key: Key, change: Change) {
        if self.take(key).is_some() {
            self.tell(key.env, change);
        }
    }

    /// Begins an epoch because of an event at `time`, unless all that it affects has ended since.
    fn disconnect(&mut self, time: Duration, why: &str, keeps: impl Fn(&Key, &Tie) -> bool) {
        if time < self.epoch_began && self.ties.values().all(|tie| tie.made > time) {
            return;
        }
        let epoch = self.epoch.max(self.announced).saturating_add(1);
        self.break_ties(why, keeps);
        for &key in self.ties.keys() {
            self.tell(key.env, Change::Keep(key, epoch));
        }
        self.begin_epoch(epoch);
        self.start_pings();
    }

    fn follow_epoch(&mut self, epoch: u64) {
        if epoch > self.epoch {
            let keeps = |key: &Key, tie: &Tie| tie.epoch >= epoch || tie.may_be_added_again(key);
            self.break_ties("has given up on this node", keeps);
            self.begin_epoch(epoch);
        }
    }

    fn begin_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
        self.epoch_began = now();
    }

    /// Call it when all changes that were sent before this epoch have their response, or are lost.
    fn settle(&mut self, epoch: u64) {
        if epoch > self.settled {
            self.settled = epoch;
            self.break_ties("has lost signals", |_, tie| tie.epoch >= epoch);
        }
    }

    fn break_ties(&mut self, why: &str, keeps: impl Fn(&Key, &Tie) -> bool) {
        let ties = std::mem::take(&mut self.ties).into_iter();
        let (kept, broken): (HashMap<_, _>, _) = ties.partition(|(key, tie)| keeps(key, tie));
        self.ties = kept;
        if !broken.is_empty() {
            let (node, count) = (self.node, broken.len());
            log::warn!("node {node} {why}, which ends {count} links, monitors and requests");
        }
        for (key, tie) in broken {
            tie.observer.abort();
            tie.report(key, End::Disconnected);
        }
    }

    fn keep(&mut self, key: Key, epoch: u64) -> Response {
        let Some(tie) = self.ties.get_mut(&key) else { return Response::NoProcess };
        tie.epoch = tie.epoch.max(epoch);
        self.announced = self.announced.max(epoch);
        Response::Done
    }

    fn start_pings(&mut self) {
        if !self.is_pinged {
            self.is_pinged = true;
            tokio::spawn(ping(self.node));
        }
    }

    fn apply(&mut self, environment: Option<Arc<dyn Environment>>, change: Change) {
        match change {
            Change::None | Change::Keep(..) => {}
            Change::Add(key, tag) => {
                let key = key.mirrored();
                let notice =
                    if key.role == Role::Linked { Notice::Link(tag) } else { Notice::None };
                match environment {
                    Some(environment) => self.insert(environment, key, notice, true),
                    None => self.tell(key.env, Change::Ended(key, End::Absent)),
                }
            }
            Change::Remove(key) => drop(self.take(key.mirrored())),
            Change::Ended(key, end) => {
                if let Some(tie) = self.take(key.mirrored()) {
                    tie.report(key.mirrored(), end);
                }
            }
        }
    }
}

fn with_peer<T>(node: u64, work: impl FnOnce(&mut Peer) -> T) -> T {
    let mut peers = PEERS.lock().unwrap();
    work(peers.entry(node).or_insert_with(|| Peer { node, ..Peer::default() }))
}

/// Runs while there are ties, or a node in the cluster may not know the epoch.
async fn ping(node: u64) {
    loop {
        let (request, epoch, sent) =
            with_peer(node, |peer| (peer.request(Change::None), peer.epoch, now()));
        let response = peers::ask(node, 0, request).await;
        with_peer(node, |peer| peer.note_response(response, sent));
        if response != Response::Left {
            sleep(PING_INTERVAL).await;
        }
        let continues = with_peer(node, |peer| {
            if response == Response::Done {
                peer.settle(epoch);
            }
            let has_news = peer.epoch_began > sent && response != Response::Left;
            peer.is_pinged = has_news || !peer.ties.is_empty();
            peer.is_pinged
        });
        if !continues {
            return;
        }
    }
}

/// The way in which the local process ends is known only if it handles its signals before.
pub(crate) fn add(environment: Arc<dyn Environment>, node: u64, key: Key, notice: Notice) {
    let tag = match notice {
        Notice::Link(tag) => tag,
        _ => None,
    };
    with_peer(node, |peer| {
        peer.insert(environment, key, notice, false);
        peer.tell(key.env, Change::Add(key, tag));
    });
}

pub(crate) fn remove(node: u64, key: Key) {
    with_peer(node, |peer| peer.remove(key, Change::Remove(key)));
}

/// Applies a change that another node has sent.
pub(crate) fn receive(
    environment: Option<Arc<dyn Environment>>,
    from: u64,
    epoch: u64,
    change: Change,
) -> Response {
    with_peer(from, |peer| match change {
        Change::Keep(key, next_epoch) => peer.keep(key.mirrored(), next_epoch),
        Change::None | Change::Add(..) if epoch < peer.epoch => Response::Outdated(peer.epoch),
        _ => {
            peer.follow_epoch(epoch);
            peer.apply(environment, change);
            Response::Done
        }
    })
}

/// Breaks the ties with a node that has left, or has lost what was sent at `time`.
pub(crate) fn note_failure(node: u64, failure: Response, time: Duration) {
    let mut peers = PEERS.lock().unwrap();
    if let Some(peer) = peers.get_mut(&node)
        && !peer.ties.is_empty()
    {
        peer.note_response(failure, time);
    }
}

/// Whether a tie with the node has existed since `time`.
pub(crate) fn has_older(node: u64, time: Duration) -> bool {
    let peers = PEERS.lock().unwrap();
    let Some(peer) = peers.get(&node) else { return false };
    peer.ties.values().any(|tie| tie.made <= time)
}

/// Tells the epoch to a node that is back in the cluster.
pub(crate) fn note_return(node: u64) {
    if let Some(peer) = PEERS.lock().unwrap().get_mut(&node) {
        peer.start_pings();
    }
}

pub(crate) fn nodes() -> Vec<u64> {
    PEERS.lock().unwrap().keys().copied().collect()
}

/// Kills a process that has sent a signal to a node that does not know signals.
pub(crate) fn refuse_caller(environment: &Arc<dyn Environment>, process: u64, node: u64) {
    log::error!("process {process} is killed: {}", lacks_signals(node));
    environment.send(process, Signal::Kill);
}

pub(crate) fn lacks_signals(node: u64) -> String {
    format!("links, monitors, kill and exists need the lunatic of callsign on node {node}")
}
