//! Stops a singleton that has lost its name. A singleton is a process that was spawned for a name
//! in `CALLSIGN_STANDBY`.
//!
//! Unless `CALLSIGN_SINGLETONS` is `names`, its entry is a lock before the process begins. A standby
//! gets that lock from the queue. Any other singleton gets a plain entry first, and so precedes the
//! queue: that keeps a restarted child on its node.
//!
//! The ticket of a supervised singleton says that it is a service, unless only a wildcard matches
//! its name. If the node sees its `init`, it is starting until that has succeeded.

use std::{convert::Infallible, future::pending};

use anyhow::{anyhow, Result};
use lunatic_process::Signal;
use tokio::sync::{oneshot, watch};

use super::{
    ends::{ended, observe, End},
    inits::{self, Init},
    keeper::{Guard, Kept},
    node::Node,
    shared::Shared,
    standby::expect_restart,
    turns::Key,
};
use crate::{
    bid::Candidate,
    callsign::Holder,
    ending::Outcome,
    lead::{Loss, Turn},
    marks::Marks,
    scope::as_written,
};

/// Call it between the registration of a spawned process and its first step. False: it has lost
/// the name meanwhile, and must never run, because a late release could end its next lock.
pub(crate) async fn protect(names: &Shared, key: &Key, process: u64, marks: Marks) -> Result<bool> {
    let node = names.node;
    if node.guard_for(key) != Guard::Locking {
        return Ok(true);
    }
    let Some((kept, record)) = node.keeper.subscribe(key, process) else { return Ok(false) };
    let (begins, begun) = oneshot::channel();
    // A task of its own, because the lock outlasts the caller.
    tokio::spawn(hold_lock(node, key.clone(), kept, marks, record, begins));
    begun.await?
}

async fn hold_lock(
    node: &'static Node,
    key: Key,
    kept: Kept,
    marks: Marks,
    mut record: watch::Receiver<()>,
    begins: oneshot::Sender<Result<bool>>,
) {
    let candidate = candidate_of(node, &key, &kept);
    let locks = node.locks();
    let mut entrant = locks.enter_with(&candidate, marks);
    let turn = tokio::select! {
        turn = entrant.turn() => turn,
        _ = record.changed() => Turn::Lost(Loss::Removed),
    };
    let token_to_report = match turn {
        Turn::Leads(token) if marks.is_checked() => Some(token),
        _ => None,
    };
    let may_begin = match turn {
        Turn::Leads(token) => Ok(set_locked(node, &key, &kept, token).await),
        Turn::Lost(_) => Ok(false),
        Turn::Refused(why) => Err(anyhow!(why)),
    };
    if !matches!(may_begin, Ok(true)) {
        locks.release(&candidate);
        let turn = node.keeper.turns.take(&key).await;
        node.keeper.remove_entry(node, &turn, kept.process).await;
        let _ = begins.send(may_begin);
        return;
    }
    let observed = observe(&kept.environment, kept.process);
    let mut supervisor_end = kept.supervisor().map(|process| observe(&kept.environment, process));
    let init = Init::follow(key.0, kept.process);
    let _ = begins.send(may_begin);
    let loss = tokio::select! {
        loss = entrant.lost() => Some(loss),
        end = observed => {
            locks.note_end(&candidate, inits::outcome(key.0, kept.process, end));
            if end != End::Normal {
                supervisor_end = None; // the link may pass this failure on
            }
            None
        }
        never = report_start(node, &candidate, &init, token_to_report) => match never {},
    };
    if let Some(loss) = loss {
        stop(node, &key, &kept, loss);
    }
    ended(&kept.environment, kept.process).await;
    // A release would remove the entry, which the supervisor may be about to replace. After a move
    // it cannot, and the release passes the name on without leaving it free.
    if loss != Some(Loss::Removed) {
        tokio::select! {
            biased;
            _ = record.changed() => {}
            never = blame_supervisor(node, &candidate, supervisor_end) => match never {},
        }
    }
    locks.release(&candidate);
}

/// Without a token, the cluster expects no report.
async fn report_start(
    node: &Node,
    holder: &Candidate,
    init: &Init,
    token: Option<u64>,
) -> Infallible {
    if let Some(token) = token {
        init.succeeded().await;
        // On the heap, because there may be very many singletons, and each reports only once.
        if let Err(error) = Box::pin(node.callsign.report_start(holder, token)).await {
            let name = as_written(node.scope.unqualify(&holder.name));
            log::error!("the start of '{name}' cannot be reported: {error:#}");
        }
    }
    pending().await
}

/// A supervisor shuts its children down to restart them with a sibling. If that start fails, the
/// supervisor fails too, and they run nowhere.
async fn blame_supervisor(
    node: &'static Node,
    child: &Candidate,
    supervisor_end: Option<impl Future<Output = End>>,
) -> Infallible {
    if let Some(end) = supervisor_end
        && end.await == End::Failure
    {
        node.locks().revise_stop(child, Outcome::SupervisorFailed);
    }
    pending().await
}

fn candidate_of(node: &Node, key: &Key, kept: &Kept) -> Candidate {
    let process = Holder { node: node.id, process: kept.process };
    Candidate { env: key.0, name: key.1.clone(), process }
}

/// Call it before the entry of an ended process is removed. Otherwise the history would say that
/// its lock was taken away.
pub(crate) async fn release(node: &'static Node, key: &Key, kept: &Kept, outcome: Outcome) {
    let candidate = candidate_of(node, key, kept);
    node.locks().note_end(&candidate, outcome);
    node.locks().release_and_wait(&candidate).await;
}

/// False: the process has lost the name.
async fn set_locked(node: &'static Node, key: &Key, kept: &Kept, token: u64) -> bool {
    let turn = node.keeper.turns.take(key).await;
    if node.keeper.get(key).is_none_or(|current| current.process != kept.process) {
        return false;
    }
    node.keeper.renew(&turn, token, kept.confirmed);
    node.keeper.set_guard(&turn, Guard::Locked);
    true
}

pub(crate) fn stop(node: &'static Node, key: &Key, kept: &Kept, loss: Loss) {
    if !kept.runs() {
        return;
    }
    if kept.supervisor().is_some() {
        expect_restart(node, key.clone());
    }
    if kept.guard == Guard::Locked {
        // The ticket may learn of the loss only after the kill, which is no crash.
        node.locks().note_end(&candidate_of(node, key, kept), loss.outcome());
    }
    kept.environment.send(kept.process, Signal::Kill);
    log::error!("the singleton '{}' is killed: {loss}", written(node, key));
}

pub(crate) fn stop_all(node: &'static Node) {
    for key in node.keeper.keys() {
        if let Some(kept) = node.keeper.get(&key).filter(Kept::is_singleton) {
            stop(node, &key, &kept, Loss::LeaseEnded);
        }
    }
}

fn written<'a>(node: &Node, key: &'a Key) -> &'a str {
    as_written(node.scope.unqualify(&key.1))
}
