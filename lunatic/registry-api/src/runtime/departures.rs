//! Breaks the ties with a node when its lease ends.
//!
//! Pings do not show this if the node has lost only callsign. Its processes still respond then,
//! although their names have moved to successors.

use std::{collections::HashMap, sync::Once, time::Duration};

use anyhow::Result;
use tokio::{task::JoinHandle, time::sleep};

use super::{
    node::Node,
    peers::{has_left, Response},
    ties,
};
use crate::{attempts::PAUSE_MAX, callsign::number, events::Bookmark, lease::now};

/// How long a departure waits for the event of a return. After a pause of this node both arrive
/// together, and the other node may have made new ties already.
const RETURN: Duration = Duration::from_millis(100);

/// From the first call on, follows the leases of all nodes, if the control server is callsign.
pub(crate) fn follow() {
    static STARTED: Once = Once::new();

    if let Some(node) = Node::get() {
        STARTED.call_once(|| drop(tokio::spawn(follow_streams(node))));
    }
}

async fn follow_streams(node: &Node) {
    let mut after = None;
    loop {
        let began = now();
        if let Err(error) = follow_stream(node, &mut after).await {
            log::info!("the leases of other nodes are not followed: {error:#}");
        }
        sleep((began + PAUSE_MAX).saturating_sub(now())).await;
    }
}

async fn follow_stream(node: &Node, after: &mut Option<Bookmark>) -> Result<()> {
    let mut events = node.callsign.node_events(*after).await?;
    let mut departures: HashMap<u64, JoinHandle<()>> = HashMap::new();
    loop {
        let event = events.next().await?;
        let subject = || number(&serde_json::from_str(&event.data)?, "node_id");
        match event.kind.as_str() {
            "node_down" => {
                departures.retain(|_, departure| !departure.is_finished());
                departures.insert(subject()?, tokio::spawn(depart(subject()?, now())));
            }
            "node_up" => {
                if let Some(departure) = departures.remove(&subject()?) {
                    departure.abort();
                }
                ties::note_return(subject()?);
            }
            "synced" => compare_with_list().await,
            _ => {}
        }
        *after = events.bookmark();
    }
}

async fn depart(node: u64, reported: Duration) {
    sleep(RETURN).await;
    // A ping may have broken the old ties already, and the node may have made new ones since.
    if ties::has_older(node, reported) {
        ties::note_failure(node, Response::Left, now());
    }
}

/// Finds the nodes that left before the stream began.
async fn compare_with_list() {
    for node in ties::nodes() {
        if has_left(node).await {
            ties::note_failure(node, Response::Left, now());
        }
    }
}
