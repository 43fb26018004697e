//! Registers names again after this node has lost its lease, or a backup was restored.
//!
//! A node that could not reach callsign for longer than its lease gets it back as soon as it can, but
//! its names are gone, although the processes run. Those that are free are registered again. If
//! another node has spawned a process for a name meanwhile, the one that was spawned here is killed.
//!
//! A backup also has names of processes that have ended since. The node with the running holder
//! replaces such an entry. Without one, the node of the ended process removes it.

use std::{collections::HashSet, sync::Arc};

use anyhow::{bail, Context, Result};
use lunatic_process::{env::Environment, Signal};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::{
    ends::runs,
    keeper::{Guard, Kept, Origin, GRACE},
    node::Node,
    peers::Response,
    process_ids::process_ids,
    shared::{probe, SILENCE},
    turns::Turn,
};
use crate::{
    attempts::PAUSE_MAX,
    bid::{Bid, Candidate},
    callsign::{holder, Holder},
    events::Bookmark,
    lead::Loss,
    lease::{is_same_history, now},
    scope::as_written,
};

/// What outlasts a stream.
#[derive(Default)]
struct Progress {
    after: Option<Bookmark>,
    /// That of `after`, but a `reset` or a move does not clear it.
    revision: u64,
    /// Set until all names are registered again.
    has_lost_names: bool,
    /// Set until the entries of ended processes are removed.
    has_old_entries: bool,
}

/// Never returns.
pub(crate) async fn follow(node: &'static Node) {
    let mut progress = Progress::default();
    loop {
        let began = now();
        if let Err(error) = follow_stream(node, &mut progress).await {
            log::info!("the lease of this node is not followed: {error:#}");
        }
        sleep((began + PAUSE_MAX).saturating_sub(now())).await;
    }
}

async fn follow_stream(node: &'static Node, progress: &mut Progress) -> Result<()> {
    let mut events = node.callsign.lease_events(node.id, progress.after).await?;
    loop {
        if progress.has_lost_names {
            restore_all(node).await?;
            progress.has_lost_names = false;
        }
        if progress.has_old_entries {
            sleep(GRACE).await; // running holders go first, so that their names are never free
            for environment in node.keeper.environments() {
                remove_old_entries(node, &environment).await?;
            }
            progress.has_old_entries = false;
        }
        let event = events.next().await?;
        if let Some(revision) = event.id
            && revision > 0
        {
            progress.has_old_entries = !is_same_history(progress.revision, revision);
            progress.revision = revision;
        }
        progress.has_lost_names = match event.kind.as_str() {
            _ if progress.has_old_entries => true,
            "node_up" => true,
            // The lease may have ended before.
            "synced" => has_lost_one(node).await?,
            _ => false,
        };
        progress.after = events.bookmark();
    }
}

/// Whether a name is gone that was last seen before a break in the lease. Without a break, a
/// client has removed it, which must not be undone.
async fn has_lost_one(node: &Node) -> Result<bool> {
    for key in node.keeper.keys() {
        if node.keeper.get(&key).is_some_and(|kept| !node.tenure.covers(kept.confirmed)) {
            let found = node.callsign.get(key.0, &key.1).await?;
            if found.is_none_or(|holder| holder.node != node.id) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// One name that fails does not delay the others.
async fn restore_all(node: &'static Node) -> Result<()> {
    let mut silent = HashSet::new();
    let mut result = Ok(());
    for key in node.keeper.possible_keys().iter().rev() {
        let turn = node.keeper.turns.take(key).await;
        result = result.and(restore(node, &turn, &mut silent).await);
    }
    result
}

/// `silent` collects the nodes that have not responded, so that each is waited for once.
pub(crate) async fn restore(
    node: &'static Node,
    turn: &Turn,
    silent: &mut HashSet<u64>,
) -> Result<()> {
    let (Node { callsign, keeper, .. }, key) = (node, &turn.key);
    let Some(kept) = keeper.get(key).filter(Kept::runs) else { return Ok(()) };
    let process = Holder { node: node.id, process: kept.process };
    // A lock is never taken again for the same process.
    if matches!(kept.guard, Guard::Locking | Guard::Locked) {
        if callsign.get(key.0, &key.1).await? != Some(process) {
            keeper.lose(turn, cause(node, &kept));
        }
        return Ok(());
    }
    let candidate = Candidate { env: key.0, name: key.1.clone(), process };
    let (name, sent) = (as_written(&key.1), now());
    let mut bid = callsign.bid(&candidate).await?;
    if let Bid::Taken(other, revision) = bid {
        let may_be_restored = !is_same_history(kept.revision, revision);
        if may_be_restored && is_predecessor(node, &kept, other, silent).await {
            let replaced = callsign.replace(key.0, &key.1, revision, process).await?;
            bid = replaced.map_or(Bid::Open, Bid::Won);
        }
    }
    match bid {
        Bid::Won(revision) => keeper.renew(turn, revision, sent),
        Bid::Open => bail!("'{name}' is not decided yet"),
        Bid::Taken(other, _) => {
            log::error!("'{name}' has moved to node {} while this node was cut off", other.node);
            for cleaner in [kept.registrar, kept.process] {
                keeper.supervisors.note_loss(&kept.environment, cleaner, key);
            }
            keeper.lose(turn, cause(node, &kept));
            if kept.origin != Origin::Put {
                kept.environment.send(kept.process, Signal::Kill);
            }
        }
    }
    Ok(())
}

fn cause(node: &Node, kept: &Kept) -> Loss {
    if node.tenure.covers(kept.confirmed) {
        return Loss::Removed;
    }
    Loss::LeaseEnded
}

/// Whether the holder of a restored entry has ended. A restore gives a dead node a lease again, so
/// a silent one counts too, unless it may have taken over during a break in the lease of this node.
async fn is_predecessor(
    node: &Node,
    kept: &Kept,
    other: Holder,
    silent: &mut HashSet<u64>,
) -> bool {
    if !silent.contains(&other.node) {
        match timeout(SILENCE, probe(node, &kept.environment, other)).await {
            Ok(Response::NoProcess | Response::Left) => return true,
            Ok(Response::Lost) | Err(_) => silent.insert(other.node),
            Ok(_) => return false,
        };
    }
    node.tenure.covers(kept.confirmed)
}

/// Leaves those with a record to the keeper, because a supervisor may be about to replace them.
async fn remove_old_entries(node: &'static Node, environment: &Arc<dyn Environment>) -> Result<()> {
    let (Node { id, callsign, keeper, .. }, env) = (node, environment.id());
    for (name, holder) in own_entries(node, env).await? {
        let process = holder.process;
        if !process_ids(*id).contains(&process) || runs(environment, process) {
            continue;
        }
        let turn = keeper.turns.take(&(env, name)).await;
        if keeper.get(&turn.key).is_none_or(|kept| kept.process != process) {
            callsign.remove_from(env, &turn.key.1, holder, callsign.patience).await?;
        }
    }
    Ok(())
}

async fn own_entries(node: &Node, env: u64) -> Result<Vec<(String, Holder)>> {
    let mut events = node.callsign.holder_events(env, node.id, None).await?;
    let mut entries = Vec::new();
    loop {
        let event = events.next().await?;
        if event.kind == "synced" {
            return Ok(entries);
        }
        if event.kind == "put" {
            let entry: Value = serde_json::from_str(&event.data)?;
            let name = entry["name"].as_str().context("an event has no name")?;
            let holder = holder(&entry)?;
            if holder.node == node.id {
                entries.push((name.to_owned(), holder));
            }
        }
    }
}
