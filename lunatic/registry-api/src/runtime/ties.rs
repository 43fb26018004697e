//! Ties between a process of this node and one of another: links, monitors and waiting requests.
//!
//! 1. Both nodes have a record of a tie. When a process ends, its node tells the other one, after
//!    all messages that the process has sent.
//! 2. A tie is reported at most once, and never after it was removed.
//! 3. If the other node leaves the cluster, or a message to it may be lost, all ties with it break,
//!    and the epoch of the two nodes rises. A node that sees a later epoch breaks its side too, and
//!    ignores the signals of earlier epochs.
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
}

#[derive(Default)]
struct Peer {
    node: u64,
    epoch: u64,
    epoch_began: Duration,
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
            with_peer(node, |peer| match (response, change) {
                (Response::Unsupported, Change::Add(key, _)) => peer.refuse_tie(key),
                _ => peer.note_response(response, sent),
            });
        });
    }

    fn note_response(&mut self, response: Response, sent: Duration) {
        match response {
            Response::Outdated(epoch) => self.follow_epoch(epoch),
            Response::Left => self.disconnect(sent, "has left the cluster"),
            Response::Lost => self.disconnect(sent, "has not acknowledged a message"),
            Response::Done | Response::NoProcess | Response::Unsupported => {}
        }
    }

    /// The node is too old for ties. A waiting request still ends when it leaves.
    fn refuse_tie(&mut self, key: Key) {
        if key.role == Role::Caller {
            return;
        }
        if let Some(tie) = self.take(key) {
            refuse_caller(&tie.environment, key.local, self.node);
        }
    }

    fn insert(&mut self, environment: Arc<dyn Environment>, key: Key, notice: Notice) {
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
        self.ties.insert(key, Tie { environment, notice, observer: observer.abort_handle() });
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

    /// Breaks the ties because of an event at `time`, unless they were broken since.
    fn disconnect(&mut self, time: Duration, why: &str) {
        if time >= self.epoch_began {
            self.begin_epoch(self.epoch.saturating_add(1), why);
            self.start_pings();
        }
    }

    fn follow_epoch(&mut self, epoch: u64) {
        if epoch > self.epoch {
            self.begin_epoch(epoch, "has given up on this node");
        }
    }

    fn begin_epoch(&mut self, epoch: u64, why: &str) {
        self.epoch = epoch;
        self.epoch_began = now();
        if !self.ties.is_empty() {
            let (node, count) = (self.node, self.ties.len());
            log::warn!("node {node} {why}, which ends {count} links, monitors and requests");
        }
        for (key, tie) in std::mem::take(&mut self.ties) {
            tie.observer.abort();
            tie.report(key, End::Disconnected);
        }
    }

    fn start_pings(&mut self) {
        if !self.is_pinged {
            self.is_pinged = true;
            tokio::spawn(ping(self.node));
        }
    }

    fn apply(&mut self, environment: Option<Arc<dyn Environment>>, change: Change) {
        match change {
            Change::None => {}
            Change::Add(key, tag) => {
                let key = key.mirrored();
                let notice =
                    if key.role == Role::Linked { Notice::Link(tag) } else { Notice::None };
                match environment {
                    Some(environment) => self.insert(environment, key, notice),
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
        let (request, sent) = with_peer(node, |peer| (peer.request(Change::None), now()));
        let response = peers::ask(node, 0, request).await;
        with_peer(node, |peer| peer.note_response(response, sent));
        if response != Response::Left {
            sleep(PING_INTERVAL).await;
        }
        let continues = with_peer(node, |peer| {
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
        peer.insert(environment, key, notice);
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
    with_peer(from, |peer| {
        if epoch < peer.epoch {
            return Response::Outdated(peer.epoch);
        }
        peer.follow_epoch(epoch);
        peer.apply(environment, change);
        Response::Done
    })
}

/// Breaks the ties with a node that has left, or has lost what was sent at `time`.
pub(crate) fn note_failure(node: u64, failure: Response, time: Duration) {
    let mut peers = PEERS.lock().unwrap();
    if let Some(peer) = peers.get_mut(&node).filter(|peer| !peer.ties.is_empty()) {
        peer.note_response(failure, time);
    }
}

/// Tells the epoch to a node that is back in the cluster. Its next tie would break otherwise.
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
    log::error!("process {process} is killed: {}", too_old(node));
    environment.send(process, Signal::Kill);
}

pub(crate) fn too_old(node: u64) -> String {
    format!("links, monitors, kill and exists need the lunatic of callsign 0.4.0 on node {node}")
}
