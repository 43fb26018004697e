//! Registers names again after this node has lost its lease.
//!
//! A node that could not reach callsign for longer than its lease gets it back as soon as it can, but
//! its names are gone, although the processes run. Those that are free are registered again. If
//! another node has spawned a process for a name meanwhile, the one that was spawned here is killed.

use anyhow::{bail, Result};
use lunatic_process::Signal;
use tokio::time::sleep;

use super::{
    keeper::{Kept, Origin},
    node::Node,
    turns::Key,
};
use crate::{
    attempts::PAUSE_MAX,
    bid::{Bid, Candidate},
    callsign::Holder,
    lease::now,
    scope::as_written,
};

/// Never returns.
pub(crate) async fn follow(node: &'static Node) {
    let mut after = None;
    let mut lost = false;
    loop {
        let began = now();
        if let Err(error) = follow_stream(node, &mut after, &mut lost).await {
            log::info!("the lease of this node is not followed: {error:#}");
        }
        sleep((began + PAUSE_MAX).saturating_sub(now())).await;
    }
}

/// `lost` remains set until all names are registered again.
async fn follow_stream(
    node: &'static Node,
    after: &mut Option<u64>,
    lost: &mut bool,
) -> Result<()> {
    let mut events = node.callsign.lease_events(node.id, *after).await?;
    loop {
        if *lost {
            restore_all(node).await?;
            *lost = false;
        }
        let event = events.next().await?;
        *lost = match event.kind.as_str() {
            "node_up" => true,
            // The lease may have ended before.
            "synced" => has_lost_all(node).await? || has_lost_one(node).await?,
            _ => false,
        };
        *after = event.id.or(*after);
    }
}

/// With a lease all names end together, while clients remove single ones.
async fn has_lost_all(node: &Node) -> Result<bool> {
    let keys = node.keeper.keys();
    for (env, name) in &keys {
        if node.callsign.get(*env, name).await?.is_some_and(|holder| holder.node == node.id) {
            return Ok(false);
        }
    }
    Ok(!keys.is_empty())
}

/// Whether a name is gone that was last seen before a break in the lease. Names that were
/// registered after the break hide such a loss from `has_lost_all`.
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

/// Also names without a record yet, whose registration may be from before the loss. One name that
/// fails does not delay the others.
async fn restore_all(node: &'static Node) -> Result<()> {
    let mut keys = node.keeper.turns.keys();
    keys.extend(node.keeper.keys());
    let mut result = Ok(());
    for key in keys.iter().rev() {
        result = result.and(restore(node, key).await);
    }
    result
}

async fn restore(node: &'static Node, key: &Key) -> Result<()> {
    let Node { callsign, keeper, .. } = node;
    let turn = keeper.turns.take(key).await;
    let Some(kept) = keeper.get(key).filter(Kept::runs) else { return Ok(()) };
    let process = Holder { node: node.id, process: kept.process };
    let candidate = Candidate { env: key.0, name: key.1.clone(), process };
    let (name, sent) = (as_written(&key.1), now());
    match Bid::new(callsign.bid(&candidate, callsign.patience).await?, process)? {
        Bid::Won(revision) => keeper.renew(&turn, revision, sent),
        Bid::Open => bail!("'{name}' is not decided yet"),
        Bid::Taken(other, _) => {
            log::error!("'{name}' has moved to node {} while this node was cut off", other.node);
            keeper.forget(&turn);
            for cleaner in [kept.registrar, kept.process] {
                keeper.supervisors.note_loss(&kept.environment, cleaner, key);
            }
            if kept.origin != Origin::Put {
                kept.environment.send(kept.process, Signal::Kill);
            }
        }
    }
    Ok(())
}
