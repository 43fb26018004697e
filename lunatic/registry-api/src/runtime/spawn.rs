//! `lunatic::process::get_or_spawn`: of all processes that ask for a name, one spawns its holder.
//!
//! For a shared name: get the right to spawn, make the child, register it, let it run. If the right
//! has ended before the registration, the child has done nothing, and all begins again.

use std::fmt;

use anyhow::{Error, Result};
use lunatic_process::env::Environment;
use tokio::time::sleep;
use wasmtime::Caller;

use super::{
    child::{Child, Wanted},
    ends::runs,
    functions::{is_lunatic_rs, read_bytes, read_text, reply, write_u64, Reply, State},
    handshake::Serializer,
    inits,
    keeper::{Kept, Origin},
    local::Local,
    names::Names,
    node::{node_id, Node},
    shared::{to_the_end, Shared, PAUSE},
    singleton,
    standby::{self, Kind},
    turns::{Key, Turn},
};
use crate::{
    callsign::{Callsign, Claim, Claimed, Holder, NodeDown, OnPause},
    lease::now,
    marks::Marks,
    scope::as_written,
};

const SPAWNED: u32 = 0;
const FAILED: u32 = 1;
const EXISTS: u32 = 2;

enum Spawn {
    Done(u64),
    Failed(Error),
    Exists(Holder),
}

/// The right to spawn the process for a name.
pub(crate) enum Right {
    Claim(Turn, Unused),
    /// To replace the entry with this revision, which is of an ended process of this node.
    Replace(Turn, u64),
}

/// Why a process cannot have a name now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Holder(Holder),
    Pause,
}

/// A claim that is given back when it is dropped, so that the next client need not wait.
pub(crate) struct Unused(&'static Callsign, Option<Claim>);

/// Writes node and process, or with `FAILED` the id of the error in place of the process.
#[allow(clippy::too_many_arguments)] // lunatic's signature
pub(crate) fn get_or_spawn<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
    link: i64,
    config: i64,
    module: i64,
    function_at: u32,
    function_len: u32,
    params_at: u32,
    params_len: u32,
    node_at: u32,
    id_at: u32,
) -> Reply<'_, u32> {
    reply("lunatic::process::get_or_spawn", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        let function = read_text(&mut caller, function_at, function_len)?;
        let params = read_bytes(&mut caller, params_at, params_len)?;
        let wanted = Wanted { link, config, module, function, params };
        let has_arguments = is_lunatic_rs(&mut caller);
        let state = caller.data_mut();
        let spawn = match Names::of(state, &name) {
            Names::Shared(names) => {
                spawn_shared(&names, state, &name, &wanted, has_arguments).await?
            }
            Names::Local(names) => {
                spawn_local(&names, state, &name, &wanted, has_arguments).await?
            }
        };
        let (result, node, id) = match spawn {
            Spawn::Done(process) => (SPAWNED, node_id(state), process),
            Spawn::Failed(error) => {
                (FAILED, node_id(state), state.error_resources_mut().add(error))
            }
            Spawn::Exists(Holder { node, process }) => (EXISTS, node, process),
        };
        write_u64(&mut caller, node_at, node)?;
        write_u64(&mut caller, id_at, id)?;
        Ok(result)
    })
}

/// The names are locked while the process is spawned, so that only one is.
async fn spawn_local<T: State<E>, E: Environment>(
    names: &Local,
    parent: &T,
    name: &str,
    wanted: &Wanted,
    has_arguments: bool,
) -> Result<Spawn> {
    let mut names = names.lock().await;
    if let Some(holder) = names.get(name) {
        return Ok(Spawn::Exists(holder));
    }
    Ok(Child::new(parent, wanted).await?.map_or_else(Spawn::Failed, |mut child| {
        let process = child.id();
        if has_arguments {
            child.expect_arguments();
        }
        if wanted.link != 0 {
            names.note_supervisor(name, process, parent.id());
        }
        names.put(name, Holder { node: node_id(parent), process });
        child.run();
        Spawn::Done(process)
    }))
}

async fn spawn_shared<T: State<E>, E: Environment>(
    names: &Shared,
    parent: &T,
    name: &str,
    wanted: &Wanted,
    has_arguments: bool,
) -> Result<Spawn> {
    let (Node { callsign, keeper, .. }, key) = (names.node, names.key(name));
    let origin = if wanted.link == 0 { Origin::Spawned } else { Origin::Supervised };
    let is_restart = wanted.link != 0 && keeper.supervisors.take_restart(names.caller, &key);
    let is_standby = wanted.link != 0 && names.node.scope.is_standby(name);
    let is_service = names.node.scope.is_service(name);
    let marks = marks_for(origin, is_service, has_arguments && inits::is_visible(name));
    // Without it, the node cannot reply for a child that waits.
    let serializer = Serializer::of(name).filter(|_| is_standby);
    let on_pause = if serializer.is_some() { OnPause::Return } else { OnPause::Wait };
    // The supervisor would take `EXISTS` for a failure, and end.
    let waits_for = |holder: Holder| is_restart || is_standby && holder.node != names.node.id;
    loop {
        let right = match acquire(names, &key, on_pause).await? {
            Err(Obstacle::Holder(holder)) if !waits_for(holder) => {
                names.node.note_collision(name, holder);
                return Ok(Spawn::Exists(holder));
            }
            Err(obstacle) => {
                log::warn!("'{}' {obstacle}: its supervisor waits as a standby", as_written(name));
                let Some(serializer) = serializer else {
                    if let Obstacle::Holder(holder) = obstacle {
                        callsign.wait_for_end(key.0, &key.1, holder).await?;
                    }
                    continue;
                };
                return Ok(Child::new(parent, wanted).await?.map_or_else(Spawn::Failed, |child| {
                    let process = child.id();
                    standby::start(names, key, child, Kind { serializer, marks }, obstacle);
                    Spawn::Done(process)
                }));
            }
            Ok(right) => right,
        };
        let mut child = match Child::new(parent, wanted).await? {
            Ok(child) => child,
            Err(error) => return Ok(Spawn::Failed(error)),
        };
        if has_arguments {
            child.expect_arguments();
        }
        let process = child.id();
        let registration = register_and_protect(names.clone(), right, process, origin, marks);
        if to_the_end(registration).await? {
            if is_restart {
                keeper.supervisors.note_restart(&names.environment, names.caller, process);
            }
            child.run();
            return Ok(Spawn::Done(process));
        }
    }
}

/// A process without a link is started on demand, so its name may well be free.
fn marks_for(origin: Origin, is_service: bool, is_init_visible: bool) -> Marks {
    match (origin, is_service, is_init_visible) {
        (Origin::Supervised, true, true) => Marks::CheckedService,
        (Origin::Supervised, true, false) => Marks::Service,
        (Origin::Supervised, false, true) => Marks::Checked,
        _ => Marks::None,
    }
}

/// The entry must become a lock even if the parent is killed meanwhile: after the end of a plain
/// entry, queued standbys would wait for one lease. False: the process must not run.
async fn register_and_protect(
    names: Shared,
    right: Right,
    process: u64,
    origin: Origin,
    marks: Marks,
) -> Result<bool> {
    let (Right::Claim(turn, _) | Right::Replace(turn, _)) = &right;
    let key = turn.key.clone();
    if !register(names.clone(), right, process, origin).await? {
        return Ok(false);
    }
    singleton::protect(&names, &key, process, marks).await
}

/// The obstacle is a pause only with `OnPause::Return`.
pub(crate) async fn acquire(
    names: &Shared,
    key: &Key,
    on_pause: OnPause,
) -> Result<Result<Right, Obstacle>> {
    let Node { id, callsign, keeper, tenure, .. } = names.node;
    let has_ended = |kept: &Kept| !kept.runs();
    loop {
        if let Some(kept) = keeper.get(key).filter(has_ended) {
            let is_other = |other: u64| other != names.caller && runs(&names.environment, other);
            if kept.supervisor().is_some_and(is_other) {
                sleep(PAUSE).await; // until its supervisor has restarted it, or the name has ended
                continue;
            }
            let turn = keeper.turns.take(key).await;
            match keeper.get(key).filter(has_ended) {
                Some(kept) => return Ok(Ok(Right::Replace(turn, kept.revision))),
                None => continue,
            }
        }
        names.node.expect_names().await;
        // Not during the turn: it may wait for the claim of another process of this node.
        let claim = match callsign.claim_with(key.0, &key.1, *id, on_pause).await {
            Ok(Some(Claimed::Granted(claim))) => Unused(callsign, Some(claim)),
            Ok(Some(Claimed::Registered(holder))) if !names.node.is_last_run(holder.node) => {
                return Ok(Err(Obstacle::Holder(holder)));
            }
            Ok(None) => return Ok(Err(Obstacle::Pause)),
            Err(error) if !error.is::<NodeDown>() => return Err(error),
            _ => {
                sleep(PAUSE).await;
                continue;
            }
        };
        let turn = keeper.turns.take(key).await;
        let is_lost = |kept: &Kept| kept.runs() && !tenure.covers(kept.confirmed);
        let Some(Kept { process, .. }) = keeper.get(key).filter(is_lost) else {
            return Ok(Ok(Right::Claim(turn, claim)));
        };
        // The name has ended with the lease, but its process still runs here.
        to_the_end(async move {
            let sent = now();
            if let Some(revision) = claim.confirm(process).await? {
                keeper.renew(&turn, revision, sent);
            }
            Ok(())
        })
        .await?;
    }
}

/// False: the process does not have the name.
pub(crate) async fn register(
    names: Shared,
    right: Right,
    process: u64,
    origin: Origin,
) -> Result<bool> {
    let Node { id, callsign, keeper, tenure, .. } = names.node;
    let (holder, mut sent) = (Holder { node: *id, process }, now());
    let (turn, revision) = match right {
        Right::Claim(turn, claim) => (turn, claim.confirm(process).await?),
        Right::Replace(turn, last) => {
            let revision = match callsign.replace(turn.key.0, &turn.key.1, last, holder).await {
                Err(error) if error.is::<NodeDown>() => None,
                revision => revision?,
            };
            if revision.is_none() {
                remove_ended(&names, &turn).await?;
            }
            (turn, revision)
        }
    };
    let Some(revision) = revision else { return Ok(false) };
    // The answer may be older than the end of the lease.
    if !tenure.covers(sent) {
        sent = now();
        if callsign.get(turn.key.0, &turn.key.1).await? != Some(holder) {
            return Ok(false);
        }
    }
    keeper.keep(names.node, &turn, names.kept(process, origin, revision, sent));
    Ok(true)
}

/// A restored backup has the entry of the ended process under another revision.
async fn remove_ended(names: &Shared, turn: &Turn) -> Result<()> {
    let (Node { id, callsign, keeper, .. }, (env, name)) = (names.node, &turn.key);
    if let Some(Kept { process, .. }) = keeper.get(&turn.key) {
        callsign.remove_from(*env, name, Holder { node: *id, process }, callsign.patience).await?;
        keeper.forget(turn);
    }
    Ok(())
}

impl Obstacle {
    pub fn holder(self) -> Option<Holder> {
        match self {
            Self::Holder(holder) => Some(holder),
            Self::Pause => None,
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Holder(holder) => write!(f, "runs on node {}", holder.node),
            Self::Pause => f.write_str("is paused"),
        }
    }
}

impl Unused {
    async fn confirm(mut self, process: u64) -> Result<Option<u64>> {
        let Some(claim) = self.1.take() else { return Ok(None) };
        self.0.confirm(&claim, process).await
    }
}

impl Drop for Unused {
    fn drop(&mut self) {
        let (callsign, Some(claim)) = (self.0, self.1.take()) else { return };
        tokio::spawn(async move {
            if let Err(error) = callsign.abort(&claim).await {
                log::warn!("a claim was not given back, and ends by itself: {error:#}");
            }
        });
    }
}
