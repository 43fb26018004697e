//! Registers names again after this node has lost its lease.
//!
//! A node that could not reach callsign for longer than its lease gets it back as soon as it can, but
//! its names are gone, although the processes run. Those that are free are registered again. If
//! another node has spawned a process for a name meanwhile, the one that was spawned here is killed.

use std::{
    collections::HashMap,
    sync::{
        atomic::{AtomicBool, Ordering},
        Arc, OnceLock,
    },
};

use anyhow::{bail, Result};
use lunatic_process::{env::Environment, Signal};
use tokio::{sync::Mutex, time::sleep};

use crate::{
    attempts::PAUSE_MAX,
    callsign::{Callsign, Holder, PATIENCE},
    lead::{Bid, Candidate},
};

pub(crate) struct Keeper {
    callsign: &'static Callsign,
    node: u64,
    follows: AtomicBool,
    /// By environment and name. Locked while a name is registered again, so that one that a guest
    /// removes at the same time does not come back.
    names: Mutex<HashMap<(u64, String), Kept>>,
}

struct Kept {
    process: u64,
    environment: Arc<dyn Environment>,
    /// Because there was none with this name.
    spawned: bool,
}

impl Keeper {
    /// A lunatic node has one.
    pub fn of(callsign: &'static Callsign, node: u64) -> &'static Self {
        static KEEPER: OnceLock<Keeper> = OnceLock::new();
        KEEPER.get_or_init(|| Self {
            callsign,
            node,
            follows: AtomicBool::new(false),
            names: Mutex::default(),
        })
    }

    /// Call it when the name is registered. Processes of other nodes are not kept.
    pub async fn keep(
        &'static self,
        environment: Arc<dyn Environment>,
        name: &str,
        holder: Holder,
        spawned: bool,
    ) {
        let process = holder.process;
        if holder.node != self.node || environment.get_process(process).is_none() {
            return;
        }
        let key = (environment.id(), name.to_owned());
        self.names.lock().await.insert(key, Kept { process, environment, spawned });
        if !self.follows.swap(true, Ordering::Relaxed) {
            tokio::spawn(self.follow());
        }
    }

    /// Call it before the name is removed, or registered for another process.
    pub async fn forget(&self, env: u64, name: &str) {
        self.names.lock().await.remove(&(env, name.to_owned()));
    }

    pub async fn forget_process(&self, env: u64, process: Holder) {
        if process.node == self.node {
            let mut names = self.names.lock().await;
            names.retain(|key, kept| key.0 != env || kept.process != process.process);
        }
    }

    async fn follow(&'static self) {
        let mut after = None;
        let mut lost = false;
        loop {
            if let Err(error) = self.follow_stream(&mut after, &mut lost).await {
                log::warn!("the lease of this node is not followed: {error:#}");
            }
            sleep(PAUSE_MAX).await;
        }
    }

    /// `lost` remains set until all names are registered again.
    async fn follow_stream(&self, after: &mut Option<u64>, lost: &mut bool) -> Result<()> {
        let mut events = self.callsign.lease_events(self.node, *after).await?;
        loop {
            let event = events.next().await?;
            *lost |= match event.kind.as_str() {
                "node_up" => true,
                // The lease may have ended before.
                "synced" => self.has_lost_all().await?,
                _ => false,
            };
            if *lost {
                self.restore().await?;
                *lost = false;
            }
            *after = event.id.or(*after);
        }
    }

    async fn keys(&self) -> Vec<(u64, String)> {
        self.names.lock().await.keys().cloned().collect()
    }

    /// With a lease all names end together, while clients remove single ones.
    async fn has_lost_all(&self) -> Result<bool> {
        let keys = self.keys().await;
        for (env, name) in &keys {
            if self.callsign.get(*env, name).await?.is_some_and(|h| h.node == self.node) {
                return Ok(false);
            }
        }
        Ok(!keys.is_empty())
    }

    async fn restore(&self) -> Result<()> {
        for (env, name) in self.keys().await {
            self.restore_one(env, name).await?;
        }
        Ok(())
    }

    async fn restore_one(&self, env: u64, name: String) -> Result<()> {
        let mut names = self.names.lock().await;
        let key = (env, name.clone());
        let Some(Kept { process, environment, spawned }) = names.get(&key) else { return Ok(()) };
        if environment.get_process(*process).is_none() {
            names.remove(&key);
            return Ok(());
        }
        let process = Holder { node: self.node, process: *process };
        let candidate = Candidate { env, name, process };
        match Bid::new(self.callsign.bid(&candidate, PATIENCE).await?, process)? {
            Bid::Won(_) => {}
            Bid::Open => bail!("'{}' is not decided yet", candidate.name),
            Bid::Taken(..) => {
                log::error!("'{}' has another process since this node was cut off", candidate.name);
                if *spawned {
                    environment.send(process.process, Signal::Kill);
                }
                names.remove(&key);
            }
        }
        Ok(())
    }
}
