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
use tokio::{sync::oneshot, time::sleep};

use super::{
    ends::{ended, runs},
    node::Node,
    supervisors::Supervisors,
    turns::{Key, Turn, Turns},
};
use crate::{callsign::Holder, lease::now};

/// How long the name of a supervised process waits for the next step of a restart.
pub(crate) const GRACE: Duration = Duration::from_millis(700);
/// The same for all steps together, if the supervisor restarts other children first.
pub(crate) const GRACE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Keeper {
    pub turns: Turns,
    pub supervisors: Supervisors,
    records: Mutex<HashMap<Key, Record>>,
}

struct Record {
    kept: Kept,
    /// Dropping it ends the task that waits for the end of the process.
    _watched: oneshot::Sender<()>,
}

#[derive(Clone)]
pub(crate) struct Kept {
    pub environment: Arc<dyn Environment>,
    pub process: u64,
    /// The process that registered it.
    pub registrar: u64,
    pub origin: Origin,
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
    /// The same, and it is linked to its registrar.
    Supervised,
}

impl Kept {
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

    /// Call it when the name is registered, and `Node::expect_names` before the registration.
    pub fn keep(&'static self, node: &'static Node, turn: &Turn, kept: Kept) {
        self.forget(turn);
        self.supervisors.take_loss(kept.registrar, &turn.key);
        let (watched, replaced) = oneshot::channel();
        let record = Record { kept: kept.clone(), _watched: watched };
        self.records.lock().unwrap().insert(turn.key.clone(), record);
        tokio::spawn(self.end_with_process(node, turn.key.clone(), kept, replaced));
    }

    /// The same process was registered again by a request that was sent at this time.
    pub fn renew(&self, turn: &Turn, revision: u64, sent: Duration) {
        if let Some(Record { kept, .. }) = self.records.lock().unwrap().get_mut(&turn.key) {
            (kept.revision, kept.confirmed, kept.is_current) = (revision, sent, true);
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

    /// Call it when the process does not have the name any more.
    pub fn forget(&'static self, turn: &Turn) {
        let Some(kept) = self.get(&turn.key) else { return };
        if let Some(supervisor) = kept.supervisor() {
            self.supervisors.note_loss(&kept.environment, supervisor, &turn.key);
        }
        self.records.lock().unwrap().remove(&turn.key);
    }

    async fn end_with_process(
        &'static self,
        node: &'static Node,
        key: Key,
        kept: Kept,
        replaced: oneshot::Receiver<()>,
    ) {
        let over = async {
            ended(&kept.environment, kept.process).await;
            if let Some(supervisor) = kept.supervisor() {
                self.wait_for_restart(key.0, supervisor).await;
            }
            self.turns.take(&key).await
        };
        let turn = tokio::select! {
            biased;
            _ = replaced => return,
            turn = over => turn,
        };
        // A condition, so this is harmless if the record was replaced at the last moment.
        let holder = Holder { node: node.id, process: kept.process };
        let callsign = &node.callsign;
        // On the heap, because most of these tasks only wait, and there may be very many.
        let removal = Box::pin(callsign.remove_from(key.0, &key.1, holder, callsign.patience));
        if let Err(error) = removal.await {
            log::error!("a process that has ended may still have '{}': {error:#}", key.1);
        }
        if self.get(&key).is_some_and(|now| now.process == kept.process) {
            self.forget(&turn);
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
