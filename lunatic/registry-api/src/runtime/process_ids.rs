//! Process ids that differ between nodes.
//!
//! `kill`, `link` and others take a process id without a node. So that they can tell a process of
//! another node from a local one, the id begins with the id of its node: process 12 of node 3 is
//! 30000000012.

use std::{ops::Range, time::Duration};

use tokio::time::timeout;

use super::node::control;

const IDS_OF_A_NODE: u64 = 10_000_000_000;
/// Higher node ids begin at 1 again, so that all process ids are below 2^63.
const PREFIXES: u64 = 900_000_000;
/// The time limit of a request for the list of nodes.
const LIST_LIMIT: Duration = Duration::from_secs(3);

pub fn process_ids(node: u64) -> Range<u64> {
    let first = prefix(node) * IDS_OF_A_NODE;
    first..first + IDS_OF_A_NODE
}

/// The node of a process, if it is another one than this.
pub(crate) fn other_node(process: u64) -> Option<u64> {
    let (control, wanted) = (control()?, process / IDS_OF_A_NODE);
    if !(1..=PREFIXES).contains(&wanted) || wanted == prefix(control.node_id()) {
        return None;
    }
    Some(control.node_ids().into_iter().find(|&node| prefix(node) == wanted).unwrap_or(wanted))
}

/// Call it before `other_node`. A high node id, as after a restore, cannot be derived from its
/// prefix, and the list of nodes may be older than that node.
pub(crate) async fn learn_node(process: u64) {
    let (Some(control), Some(node)) = (control(), other_node(process)) else { return };
    if control.node_info(node).is_none() {
        let _ = timeout(LIST_LIMIT, control.refresh_nodes()).await;
    }
}

fn prefix(node: u64) -> u64 {
    node.saturating_sub(1) % PREFIXES + 1
}
