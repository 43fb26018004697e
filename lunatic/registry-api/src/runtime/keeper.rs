//! The shared names of the processes that run on this node. Each name ends with its process.
//!
//! The entry of a supervised process stays a moment longer, so that its supervisor can replace it
//! with one request and no other node gets the name in between. Records change only during the
//! turn of their name.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use lunatic_process::env::Environment;
use tokio::{sync::watch, time::sleep};

use super::{
    ends::{observe, runs},
    inits, losses,
    node::Node,
    singleton,
    supervisors::Supervisors,
    turns::{Key, Turn, Turns},
};
use crate::{callsign::Holder, lead::Loss, lease::now};

/// How long the name of a supervised process waits for the next step of a restart.
pub(crate) const GRACE: Duration = Duration::from_millis(700);
/// How long the name waits for all steps together, if the supervisor restarts other children first.
pub(crate) const GRACE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Keeper {
    pub turns: Turns,
    pub supervisors: Supervisors,
    records: Mutex<HashMap<Key, Record>>,
    /// Those in which a process has ever had a name, by their ids. `losses::follow` runs for each.
    environments: Mutex<HashMap<u64, Arc<dyn Environment>>>,
}

struct Record {
    kept: Kept,
    /// Dropping it ends the task that waits for the end of the process.
    watched: watch::Sender<()>,
}

#[derive(Clone)]
pub(crate) struct Kept {
    pub environment: Arc<dyn Environment>,
    pub process: u64,
    /// The process that registered it.
    pub registrar: u64,
    pub origin: Origin,
    /// `Keeper::keep` sets it.
    pub guard: Guard,
    pub revision: u64,
    /// It had the name at this time or later.
    pub confirmed: Duration,
    /// False: the last look-up had another result.
    pub is_current: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Put,
    /// Because there was none with this name.
    Spawned,
    /// The process was spawned because none had this name, and is linked to its registrar.
    Supervised,
}

/// What keeps a process from working beside its successor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guard {
    None,
    /// It is killed when this node learns that it has lost the name.
    Watched,
    /// It does not begin before its entry is a lock.
    Locking,
    /// It is also killed when the lock is not confirmed in time.
    Locked,
}

impl Kept {
    /// Whether it is a singleton that may have begun.
    pub fn is_singleton(&self) -> bool {
        matches!(self.guard, Guard::Watched | Guard::Locked)
    }

    pub fn runs(&self) -> bool {
        runs(&self.environment, self.process)
    }

    pub fn supervisor(&self) -> Option<u64> {
        (self.origin == Origin::Supervised).then_some(self.registrar)
    }
}

impl Keeper {
    pub fn get(&self, key: &Key) -> Option<Kept> {
        self.records.lock().unwrap().get(key).map(|record| record.kept.clone())
    }

    pub fn keys(&self) -> Vec<Key> {
        self.records.lock().unwrap().keys().cloned().collect()
    }

    /// Also names without a record yet, whose registration may have taken effect.
    pub fn possible_keys(&self) -> Vec<Key> {
        let mut keys = self.turns.keys();
        keys.extend(self.keys());
        keys
    }

    pub fn environments(&self) -> Vec<Arc<dyn Environment>> {
        self.environments.lock().unwrap().values().cloned().collect()
    }

    /// The record of this process, and a channel that closes when the record ends.
    pub fn subscribe(&self, key: &Key, process: u64) -> Option<(Kept, watch::Receiver<()>)> {
        let records = self.records.lock().unwrap();
        let record = records.get(key).filter(|record| record.kept.process == process)?;
        Some((record.kept.clone(), record.watched.subscribe()))
    }

    /// Call it when the name is registered, and `Node::expect_names` before the registration.
    pub fn keep(&'static self, node: &'static Node, turn: &Turn, mut kept: Kept) {
        let env = turn.key.0;
        if self.environments.lock().unwrap().insert(env, kept.environment.clone()).is_none() {
            tokio::spawn(losses::follow(node, env));
        }
        if kept.origin != Origin::Put {
            kept.guard = node.guard_for(&turn.key);
        }
        self.forget(turn);
        self.supervisors.take_loss(kept.registrar, &turn.key);
        let (watched, replaced) = watch::channel(());
        let record = Record { kept: kept.clone(), watched };
        self.records.lock().unwrap().insert(turn.key.clone(), record);
        tokio::spawn(self.end_with_process(node, turn.key.clone(), kept, replaced));
    }

    /// Records that the name was registered again for its process, by a request sent at `sent`.
    pub fn renew(&self, turn: &Turn, revision: u64, sent: Duration) {
        if let Some(Record { kept, .. }) = self.records.lock().unwrap().get_mut(&turn.key) {
            (kept.revision, kept.confirmed, kept.is_current) = (revision, sent, true);
        }
    }

    pub fn set_guard(&self, turn: &Turn, guard: Guard) {
        if let Some(record) = self.records.lock().unwrap().get_mut(&turn.key) {
            record.kept.guard = guard;
        }
    }

    /// A look-up has found this process of this node, or none, at this time or later.
    pub fn note(&self, key: &Key, process: Option<u64>, time: Duration) {
        if let Some(Record { kept, .. }) = self.records.lock().unwrap().get_mut(key) {
            kept.is_current = process == Some(kept.process);
            if kept.is_current {
                kept.confirmed = kept.confirmed.max(time);
            }
        }
    }

    /// Call it when the process does not have the name any more. A singleton is killed.
    pub fn forget(&'static self, turn: &Turn) {
        self.lose(turn, Loss::Removed);
    }

    /// As `forget`, with the cause for the log.
    pub fn lose(&'static self, turn: &Turn, loss: Loss) {
        let Some(kept) = self.get(&turn.key) else { return };
        if let Some(supervisor) = kept.supervisor() {
            self.supervisors.note_loss(&kept.environment, supervisor, &turn.key);
        }
        if let Some(node) = Node::get()
            && kept.is_singleton()
        {
            singleton::stop(node, &turn.key, &kept, loss);
        }
        self.records.lock().unwrap().remove(&turn.key);
    }

    async fn end_with_process(
        &'static self,
        node: &'static Node,
        key: Key,
        kept: Kept,
        mut replaced: watch::Receiver<()>,
    ) {
        let over = async {
            let end = observe(&kept.environment, kept.process).await;
            if let Some(supervisor) = kept.supervisor() {
                self.wait_for_restart(key.0, supervisor).await;
            }
            (end, self.turns.take(&key).await)
        };
        let (end, turn) = tokio::select! {
            biased;
            _ = replaced.changed() => return,
            over = over => over,
        };
        // On the heap, because most of these tasks only wait, and there may be very many.
        if self.get(&key).is_some_and(|current| current.guard == Guard::Locked) {
            let outcome = inits::outcome(key.0, kept.process, end);
            Box::pin(singleton::release(node, &key, &kept, outcome)).await;
        }
        Box::pin(self.remove_entry(node, &turn, kept.process)).await;
    }

    /// For a process that has ended or will never run. Has no effect if another one has the name.
    pub async fn remove_entry(&'static self, node: &Node, turn: &Turn, process: u64) {
        let (callsign, (env, name)) = (&node.callsign, &turn.key);
        let holder = Holder { node: node.id, process };
        if let Err(error) = callsign.remove_from(*env, name, holder, callsign.patience).await {
            log::error!("a process that has ended may still have '{name}': {error:#}");
        }
        if self.get(&turn.key).is_some_and(|kept| kept.process == process) {
            self.forget(turn);
        }
    }

    async fn wait_for_restart(&self, env: u64, supervisor: u64) {
        let ended = now();
        loop {
            let active = self.supervisors.last_active(env, supervisor).max(ended);
            let left = (active + GRACE).min(ended + GRACE_MAX).saturating_sub(now());
            if left.is_zero() {
                return;
            }
            sleep(left).await;
        }
    }
}
