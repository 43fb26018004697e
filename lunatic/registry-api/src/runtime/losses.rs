//! Follows the names that another client removes or replaces, while their processes run here.
//!
//! The keeper forgets such a name, so it is not registered again after a lost lease. A singleton is
//! killed. Any other process continues without the name, and the node logs that.

use std::collections::HashSet;

use anyhow::Result;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    keeper::{Guard, Kept},
    node::Node,
    restore::restore,
    turns::{Key, Turn},
};
use crate::{
    attempts::PAUSE_MAX,
    callsign::{holder, number, Holder},
    events::Bookmark,
    lease::{is_same_history, now},
    scope::as_written,
};

/// For one environment. Never returns.
pub(crate) async fn follow(node: &'static Node, env: u64) {
    let mut after = None;
    loop {
        let began = now();
        if let Err(error) = follow_stream(node, env, &mut after).await {
            log::info!("the names of this node are not followed: {error:#}");
        }
        sleep((began + PAUSE_MAX).saturating_sub(now())).await;
    }
}

async fn follow_stream(node: &'static Node, env: u64, after: &mut Option<Bookmark>) -> Result<()> {
    let mut events = node.callsign.holder_events(env, node.id, *after).await?;
    loop {
        let event = events.next().await?;
        match event.kind.as_str() {
            "put" | "remove" => on_change(node, env, &serde_json::from_str(&event.data)?).await?,
            "synced" => verify_all(node, env, event.id.unwrap_or(0)).await?,
            _ => {}
        }
        *after = events.bookmark();
    }
}

async fn on_change(node: &'static Node, env: u64, change: &Value) -> Result<()> {
    let Ok(previous) = holder(&change["previous"]) else { return Ok(()) };
    if holder(change).is_ok_and(|next| next == previous) {
        return Ok(()); // as when the entry becomes a lock
    }
    if previous.node != node.id {
        return Ok(());
    }
    let key = (env, change["name"].as_str().unwrap_or_default().to_owned());
    let revision = number(change, "revision")?;
    // A change by this node has updated the record by the end of its turn.
    let turn = node.keeper.turns.take(&key).await;
    let Some(kept) = node.keeper.get(&key) else { return Ok(()) };
    if kept.process == previous.process && kept.revision < revision {
        give_up(node, &turn, &kept);
    }
    Ok(())
}

/// Finds the losses from before the stream began at this revision.
async fn verify_all(node: &'static Node, env: u64, revision: u64) -> Result<()> {
    let keys = node.keeper.possible_keys().into_iter().filter(|key| key.0 == env);
    let (singletons, others): (Vec<_>, Vec<_>) =
        keys.partition(|key| node.guard_for(key) != Guard::None);
    for key in singletons {
        verify(node, &key, revision).await?;
    }
    // One list instead of a lookup for each, because there may be very many.
    let mut listed = HashSet::new();
    if !others.is_empty() {
        listed.extend(node.callsign.names_of(env, node.id).await?);
    }
    for key in others {
        let holder = node.keeper.get(&key).map(|kept| holder_of(node, &kept));
        if holder.is_none_or(|holder| !listed.contains(&(key.1.clone(), holder))) {
            verify(node, &key, revision).await?;
        }
    }
    Ok(())
}

async fn verify(node: &'static Node, key: &Key, revision: u64) -> Result<()> {
    let turn = node.keeper.turns.take(key).await;
    let Some(kept) = node.keeper.get(key) else { return Ok(()) };
    if kept.revision >= revision {
        return Ok(());
    }
    if node.callsign.get(key.0, &key.1).await? == Some(holder_of(node, &kept)) {
        return Ok(());
    }
    let is_removed = node.tenure.covers(kept.confirmed) && is_same_history(kept.revision, revision);
    if is_removed {
        give_up(node, &turn, &kept);
    } else if kept.guard != Guard::None {
        // It must not work beside a successor while `restore::follow` is busy with other names.
        restore(node, &turn, &mut HashSet::new()).await?;
    }
    Ok(())
}

fn holder_of(node: &Node, kept: &Kept) -> Holder {
    Holder { node: node.id, process: kept.process }
}

fn give_up(node: &'static Node, turn: &Turn, kept: &Kept) {
    node.keeper.forget(turn);
    if kept.guard == Guard::None && kept.runs() {
        let name = as_written(node.scope.unqualify(&turn.key.1));
        log::warn!("process {} has lost '{name}': it was removed or replaced", kept.process);
    }
}
