//! The command `locks`. Each attempt stands for a process that calls `lead`.

use std::{collections::HashMap, io::stdin, process, time::Duration};

use anyhow::{bail, Context, Result};
use lunatic_registry_api::{
    bid::Candidate,
    callsign::{Callsign, Holder},
    lead::{Entrant, Locks, Loss, Turn},
    lease::Tenure,
};
use reqwest::{Method, Url};
use rustix::time::{clock_gettime, ClockId};
use serde_json::json;
use tokio::{task::spawn_blocking, time::sleep};

use crate::ENV;

/// As in lunatic, the id of a process begins with that of its node.
const IDS_OF_A_NODE: u64 = 10_000_000_000;
/// Above the node ids that tests choose.
const NODE_MIN: u64 = 1_000_000;
const RETRY: Duration = Duration::from_millis(100);

pub async fn run(callsign: Callsign, api: &str, ttl_ms: u64) -> Result<()> {
    let callsign = callsign.with_lease(Duration::from_millis(ttl_ms));
    let node = NODE_MIN + u64::from(process::id());
    let url = Url::parse(&format!("{api}nodes/{node}"))?;
    let (tenure, locks) = (Tenure::default(), Locks::new(node));
    take_lease(&callsign, &url, ttl_ms).await;
    println!("ready");
    // For a node that has joined, the cluster does this when `keep_lease` lists the nodes.
    let retake = async {
        loop {
            tenure.next_end().await;
            take_lease(&callsign, &url, ttl_ms).await;
        }
    };
    tokio::select! {
        () = retake => {}
        () = callsign.keep_lease(node, &tenure) => {}
        () = locks.serve(&callsign, &tenure) => {}
        result = read_calls(&locks, node) => result?,
    }
    if locks.prepare_to_leave(&callsign).await {
        // As for a node, a failure only lets the lease expire.
        let _ = callsign.relay(Method::DELETE, url, None).await;
    }
    Ok(())
}

async fn take_lease(callsign: &Callsign, url: &Url, ttl_ms: u64) {
    loop {
        let body = json!({ "ttl_ms": ttl_ms }).to_string();
        if callsign.relay(Method::PUT, url.clone(), Some(body.into())).await.is_ok() {
            return;
        }
        sleep(RETRY).await;
    }
}

async fn read_calls(locks: &Locks, node: u64) -> Result<()> {
    let mut attempts = HashMap::new();
    let mut process = Holder { node, process: node * IDS_OF_A_NODE };
    while let Some(line) = spawn_blocking(|| stdin().lines().next()).await? {
        match line?.split_once(' ') {
            Some(("lock", name)) => {
                process.process += 1;
                let candidate = Candidate { env: ENV, name: name.into(), process };
                let task = tokio::spawn(report(name.into(), locks.enter(&candidate)));
                attempts.insert(name.to_owned(), (candidate, task));
            }
            Some((call @ ("cancel" | "release"), name)) => {
                let (candidate, task) = attempts.remove(name).context("no such attempt")?;
                task.abort();
                locks.release(&candidate);
                let outcome = if call == "cancel" { "cancelled" } else { "released" };
                println!("{outcome} {name}");
            }
            Some((_, name)) => println!("failed {name} the crate has no such operation"),
            None => bail!("a call needs a name"),
        }
    }
    attempts.values().for_each(|(_, task)| task.abort());
    Ok(())
}

async fn report(name: String, mut entrant: Entrant) {
    match entrant.turn().await {
        Turn::Leads(token) => println!("held {name} {token} {}", monotonic_ns()),
        turn => return println!("failed {name} {turn:?}"),
    }
    let cause = match entrant.lost().await {
        Loss::Removed => "removed",
        Loss::LeaseEnded => "lease_ended",
        Loss::NoProof => "no_proof",
    };
    println!("lost {name} {} {cause}", monotonic_ns());
}

fn monotonic_ns() -> i64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}
