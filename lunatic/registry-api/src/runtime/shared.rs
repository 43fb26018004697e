//! The names of all nodes, as one process of this node sees them.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use lunatic_process::env::Environment;
use tokio::time::{sleep, timeout};

use super::{
    ends::{ended, runs},
    keeper::{Guard, Kept, Origin, GRACE_MAX},
    local::LOCAL_PAUSE,
    node::Node,
    peers::{self, Request, Response},
    turns::{Key, Turn},
};
use crate::{
    bid::{Bid, Candidate},
    callsign::{Holder, NodeDown},
    lease::now,
    mirror::AGE_MAX,
};

/// Before a name is looked at again that is about to change.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);
/// After this time without a response, callsign or another node counts as silent.
pub(crate) const SILENCE: Duration = Duration::from_secs(2);
/// How long a lookup waits for a standby while the name is free. A lock may have to expire first.
const VACANCY_MAX: Duration = Duration::from_secs(60);
/// A process of lunatic-rs confirms its shutdown just before it ends.
const SHUTDOWN: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Shared {
    pub node: &'static Node,
    pub environment: Arc<dyn Environment>,
    pub caller: u64,
}

impl Shared {
    pub fn key(&self, name: &str) -> Key {
        (self.environment.id(), self.node.scope.qualify(name))
    }

    pub async fn put(self, name: &str, holder: Holder) -> Result<()> {
        let Self { node: Node { id, keeper, .. }, .. } = self;
        let key = self.key(name);
        let runs_here = holder.node == *id && runs(&self.environment, holder.process);
        let name = name.to_owned();
        if runs_here {
            self.node.expect_names().await;
        }
        let turn = keeper.turns.take(&key).await;
        to_the_end(async move {
            let has_lock =
                |kept: Kept| kept.guard == Guard::Locked && kept.process == holder.process;
            if runs_here && keeper.get(&key).is_some_and(has_lock) {
                return Ok(()); // a new entry would end the lock
            }
            let sent = now();
            let revision = loop {
                match self.register(&key, &name, holder).await {
                    Err(error) if holder.node == *id && error.is::<NodeDown>() => {
                        sleep(PAUSE).await;
                    }
                    result => break result?,
                }
            };
            match keeper.get(&key) {
                _ if !runs_here => keeper.forget(&turn),
                Some(kept) if kept.process == holder.process => keeper.renew(&turn, revision, sent),
                _ => {
                    let kept = self.kept(holder.process, Origin::Put, revision, sent);
                    keeper.keep(self.node, &turn, kept);
                }
            }
            Ok(())
        })
        .await
    }

    /// Tries it with a condition first, whose refusal shows a collision with another node.
    async fn register(&self, key: &Key, name: &str, process: Holder) -> Result<u64> {
        let Node { id, callsign, keeper, .. } = self.node;
        if process.node == *id && keeper.get(key).is_none() {
            let candidate = Candidate { env: key.0, name: key.1.clone(), process };
            match callsign.bid(&candidate).await? {
                Bid::Won(revision) => return Ok(revision),
                Bid::Taken(other, _) => self.node.note_collision(name, other),
                Bid::Open => {}
            }
        }
        callsign.put(key.0, &key.1, process).await
    }

    pub fn kept(&self, process: u64, origin: Origin, revision: u64, confirmed: Duration) -> Kept {
        let (environment, registrar) = (self.environment.clone(), self.caller);
        Kept {
            environment,
            process,
            registrar,
            origin,
            guard: Guard::None,
            revision,
            confirmed,
            is_current: true,
        }
    }

    /// `None`: the name was not registered within this time.
    pub async fn wait(&self, name: &str, time: Duration) -> Result<Option<Holder>> {
        let (key, began) = (self.key(name), now());
        let mut found = self.get_running(&key).await?;
        loop {
            let left = time.saturating_sub(now() - began);
            match found {
                Some(holder) if self.node.is_last_run(holder.node) => sleep(PAUSE).await,
                Some(holder) if !self.has_ended(&key, holder) => return Ok(found),
                // It may have ended just after the lookup.
                Some(holder) if left.is_zero() && self.is_restarted(&key, holder) => {
                    return Ok(found);
                }
                _ if left.is_zero() => return Ok(None),
                Some(_) => sleep(PAUSE).await,
                None => {}
            }
            found = self.node.callsign.wait(key.0, &key.1, left).await?;
        }
    }

    /// As `get`, but waits for a successor that is about to replace an ended holder.
    async fn get_running(&self, key: &Key) -> Result<Option<Holder>> {
        let mut vacant_since = None;
        loop {
            // Before the lookup, because the standby may take over meanwhile.
            let singleton = self.node.keeper.get(key).filter(Kept::is_singleton);
            let has_candidate =
                singleton.is_some_and(|kept| kept.runs()) || self.node.standbys.waits_for(key);
            let found = self.get(key).await?;
            let expects_successor = match found {
                Some(holder) if self.has_ended(key, holder) => self.is_restarted(key, holder),
                Some(holder) if self.still_stands_in(key, holder) => true,
                Some(holder) if has_candidate => self.is_outdated(key, holder).await?,
                Some(holder) => holder.node == self.node.id && self.is_restarted(key, holder),
                None => has_candidate,
            };
            if !expects_successor {
                return Ok(found);
            }
            // An entry for a process that never ran has no successor.
            let since = *vacant_since.get_or_insert_with(now);
            let limit = if found.is_some() { GRACE_MAX } else { VACANCY_MAX };
            if now() - since > limit {
                return Ok(found);
            }
            sleep(LOCAL_PAUSE).await;
        }
    }

    /// Whether the holder is a standby of this node that has yet to learn of its grant. A link to
    /// it would reach the former holder.
    fn still_stands_in(&self, key: &Key, holder: Holder) -> bool {
        holder.node == self.node.id
            && self.node.standbys.holder_for(key.0, holder.process).is_some()
    }

    /// Whether the holder has ended, or its node has left. While that node is silent, waits until
    /// the name changes.
    async fn is_outdated(&self, key: &Key, holder: Holder) -> Result<bool> {
        let changed = async {
            loop {
                sleep(SILENCE).await;
                if self.get(key).await? != Some(holder) {
                    return Ok(true);
                }
            }
        };
        tokio::select! {
            response = probe(self.node, &self.environment, holder) => {
                Ok(matches!(response, Response::NoProcess | Response::Left))
            }
            changed = changed => changed,
        }
    }

    /// Whether this process of this node has ended, and its supervisor can replace it while the
    /// caller waits.
    fn is_restarted(&self, key: &Key, holder: Holder) -> bool {
        if runs(&self.environment, holder.process) {
            return false;
        }
        let keeper = &self.node.keeper;
        let Some(supervisor) = keeper.get(key).and_then(|kept| kept.supervisor()) else {
            return false;
        };
        runs(&self.environment, supervisor)
            && !keeper.supervisors.may_wait_for(key.0, supervisor, self.caller)
    }

    async fn get(&self, key: &Key) -> Result<Option<Holder>> {
        let Node { id, callsign, keeper, .. } = self.node;
        let asked = now();
        let found = match callsign.find(key.0, &key.1).await {
            Some(holder) => Some(holder),
            None => tokio::select! {
                biased;
                found = callsign.get(key.0, &key.1) => found?,
                holder = self.own_during_outage(key) => return Ok(Some(holder)),
            },
        };
        let own = found.filter(|holder| holder.node == *id).map(|holder| holder.process);
        keeper.note(key, own, asked.saturating_sub(AGE_MAX));
        Ok(found)
    }

    /// While the lease lasts, the name of a running process changes only if a client removes or
    /// replaces it. Without such a process, this never returns.
    async fn own_during_outage(&self, key: &Key) -> Holder {
        let Node { id, keeper, tenure, .. } = self.node;
        loop {
            sleep(SILENCE).await;
            let is_sure = |kept: &Kept| kept.is_current && tenure.covers(kept.confirmed);
            if let Some(kept) = keeper.get(key).filter(is_sure).filter(Kept::runs) {
                return Holder { node: *id, process: kept.process };
            }
        }
    }

    /// Whether the entry is only left from a process of this node.
    fn has_ended(&self, key: &Key, holder: Holder) -> bool {
        holder.node == self.node.id
            && !runs(&self.environment, holder.process)
            && self.node.keeper.get(key).is_some_and(|kept| kept.process == holder.process)
    }

    /// Removes the name from any process, unless the caller cleans up after its own.
    pub async fn remove(self, name: &str) -> Result<()> {
        let Self { node: Node { id, callsign, keeper, tenure, .. }, caller, .. } = self;
        let key = self.key(name);
        if let Some(child) = keeper.get(&key)
            && child.supervisor() == Some(caller)
            && timeout(SHUTDOWN, ended(&self.environment, child.process)).await.is_ok()
        {
            // The keeper removes the entry, unless a restart replaces it first.
            keeper.supervisors.note_cleanup(&self.environment, caller, &key);
            return Ok(());
        }
        let turn = keeper.turns.take(&key).await;
        to_the_end(async move {
            if keeper.supervisors.take_loss(caller, &key) {
                keeper.supervisors.note_cleanup(&self.environment, caller, &key);
                return Ok(());
            }
            let may_have_successor = |kept: &Kept| {
                let is_own = caller == kept.registrar || caller == kept.process;
                kept.supervisor() == Some(caller) || is_own && !tenure.covers(kept.confirmed)
            };
            match keeper.get(&key).filter(may_have_successor) {
                Some(Kept { process, .. }) => {
                    let holder = Holder { node: *id, process };
                    callsign.remove_from(key.0, &key.1, holder, callsign.patience).await?;
                }
                None => callsign.remove(key.0, &key.1).await?,
            }
            self.forget_removed(&turn);
            keeper.supervisors.take_loss(caller, &key);
            Ok(())
        })
        .await
    }

    /// A singleton without a lock continues if it has given up the name, or its parent has.
    fn forget_removed(&self, turn: &Turn) {
        let keeper = &self.node.keeper;
        let Some(kept) = keeper.get(&turn.key) else { return };
        if kept.guard == Guard::Watched && [kept.process, kept.registrar].contains(&self.caller) {
            keeper.set_guard(turn, Guard::None);
        }
        keeper.forget(turn);
    }

    pub async fn remove_process(self, process: Holder) -> Result<()> {
        let Node { id, callsign, keeper, .. } = self.node;
        let env = self.environment.id();
        let has_it = move |key: &Key| {
            let is_its = |kept: Kept| process == Holder { node: *id, process: kept.process };
            key.0 == env && keeper.get(key).is_some_and(is_its)
        };
        to_the_end(async move {
            for key in keeper.keys().into_iter().filter(has_it) {
                let turn = keeper.turns.take(&key).await;
                if has_it(&key) {
                    self.forget_removed(&turn);
                }
            }
            callsign.remove_process(env, process).await
        })
        .await
    }
}

/// `Done`: the process runs. Waits while its node is silent.
pub(crate) async fn probe(
    node: &Node,
    environment: &Arc<dyn Environment>,
    holder: Holder,
) -> Response {
    let process = holder.process;
    if holder.node != node.id {
        return peers::ask(holder.node, environment.id(), Request::Exists { process }).await;
    }
    if runs(environment, process) {
        return Response::Done;
    }
    Response::NoProcess
}

/// Runs a change in a task of its own. The guest may be killed while it waits, and the keeper still
/// has to learn the outcome. Take the turn first, so that the change of a killed guest precedes all
/// later ones.
pub(crate) async fn to_the_end<T: Send + 'static>(
    change: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    tokio::spawn(change).await?
}
