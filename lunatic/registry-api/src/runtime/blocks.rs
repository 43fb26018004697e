//! The host functions of `lunatic::registry` that lunatic itself does not have: docs/lunatic.md.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{anyhow, ensure, Context, Result};
use lunatic_process::{env::Environment, Signal};
use tokio::{sync::oneshot, time::sleep};
use wasmtime::{Caller, Linker};

use super::{
    ends::{ended, observe},
    functions::{read_text, reply, write_bytes, write_holder, Reply, State},
    local::{Local, LOCAL_PAUSE},
    names::Names,
    node::{node_id, Node},
    shared::Shared,
};
use crate::{
    bid::Candidate,
    callsign::Holder,
    groups::member_name,
    lead::{Loss, Turn},
};

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap5_async("lunatic::registry", "wait", wait::<T, E>)?;
    linker.func_wrap6_async("lunatic::registry", "locate", locate::<T, E>)?;
    linker.func_wrap4_async("lunatic::registry", "join", join::<T, E>)?;
    linker.func_wrap4_async("lunatic::registry", "leave", leave::<T, E>)?;
    linker.func_wrap4_async("lunatic::registry", "members", members::<T, E>)?;
    linker.func_wrap2_async("lunatic::registry", "remove_process", remove_process::<T, E>)?;
    linker.func_wrap2_async("lunatic::registry", "lead", lead::<T, E>)?;
    Ok(())
}

/// 0: found. 1: not registered within the time; nothing is written.
fn wait<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
    node_at: u32,
    process_at: u32,
    timeout_ms: u64,
) -> Reply<'_, u32> {
    reply("lunatic::registry::wait", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        let time = Duration::from_millis(timeout_ms);
        let holder = Names::wait(caller.data(), &name, time).await?;
        write_holder(&mut caller, node_at, process_at, holder)
    })
}

/// As `get`, and writes the address of the node with a NUL.
fn locate<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
    node_at: u32,
    process_at: u32,
    address_at: u32,
    address_len: u32,
) -> Reply<'_, u32> {
    reply("lunatic::registry::locate", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        let found = Names::of(caller.data(), &name).locate(&name).await?;
        let Some((holder, address)) = found else { return Ok(1) };
        ensure!(address.len() < address_len as usize, "'{address}' is too long for the guest");
        write_bytes(&mut caller, address_at, format!("{address}\0").as_bytes())?;
        write_holder(&mut caller, node_at, process_at, Some(holder))
    })
}

fn join<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    group_at: u32,
    group_len: u32,
    node: u64,
    process: u64,
) -> Reply<'_, ()> {
    reply("lunatic::registry::join", async move {
        let group = read_text(&mut caller, group_at, group_len)?;
        let member = Holder { node, process };
        Names::of(caller.data(), &group).put(&member_name(&group, member), member).await
    })
}

fn leave<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    group_at: u32,
    group_len: u32,
    node: u64,
    process: u64,
) -> Reply<'_, ()> {
    reply("lunatic::registry::leave", async move {
        let group = read_text(&mut caller, group_at, group_len)?;
        let name = member_name(&group, Holder { node, process });
        Names::of(caller.data(), &group).remove(&name).await
    })
}

/// Writes up to `members_max` members, and returns how many there are.
fn members<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    group_at: u32,
    group_len: u32,
    members_at: u32,
    members_max: u32,
) -> Reply<'_, u32> {
    reply("lunatic::registry::members", async move {
        let group = read_text(&mut caller, group_at, group_len)?;
        let members = Names::of(caller.data(), &group).members(&group).await?;
        let ids = members.iter().take(members_max as usize).flat_map(|m| [m.node, m.process]);
        let bytes: Vec<u8> = ids.flat_map(u64::to_le_bytes).collect();
        write_bytes(&mut caller, members_at, &bytes)?;
        Ok(members.len() as u32)
    })
}

fn remove_process<T: State<E>, E: Environment + 'static>(
    caller: Caller<'_, T>,
    node: u64,
    process: u64,
) -> Reply<'_, ()> {
    reply("lunatic::registry::remove_process", async move {
        Names::remove_process(caller.data(), Holder { node, process }).await
    })
}

/// Returns the fencing token once this process has the name.
fn lead<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
) -> Reply<'_, u64> {
    reply("lunatic::registry::lead", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        let state = caller.data();
        let process = Holder { node: node_id(state), process: state.id() };
        let (begins, begun) = oneshot::channel();
        // A task of its own, because the guest may be killed while this function waits.
        match Names::of(state, &name) {
            Names::Shared(Shared { node, environment, .. }) => {
                let name = node.scope.qualify(&name);
                let candidate = Candidate { env: environment.id(), name, process };
                tokio::spawn(lead_shared(node, environment, candidate, begins));
            }
            Names::Local(names) => {
                tokio::spawn(lead_local(names, state.environment(), name, process, begins));
            }
        }
        begun.await.context("the task has ended")?
    })
}

async fn lead_shared(
    node: &'static Node,
    environment: Arc<dyn Environment>,
    candidate: Candidate,
    begins: oneshot::Sender<Result<u64>>,
) {
    let process = candidate.process.process;
    let kill = |loss| end(&environment, process, &candidate.name, loss);
    let locks = node.locks();
    let mut entrant = locks.enter(&candidate);
    let turn = tokio::select! {
        turn = entrant.turn() => turn,
        () = ended(&environment, process) => return locks.release(&candidate),
    };
    match turn {
        Turn::Leads(token) => {
            let observed = observe(&environment, process);
            let _ = begins.send(Ok(token));
            if entrant.is_repeated {
                return; // the task of the first call ends the process and the lock
            }
            tokio::select! {
                loss = entrant.lost() => kill(loss).await,
                end = observed => locks.note_end(&candidate, end.outcome()),
            }
        }
        Turn::Lost(loss) => kill(loss).await,
        Turn::Refused(why) => {
            let _ = begins.send(Err(anyhow!(why)));
        }
    }
    ended(&environment, process).await;
    locks.release(&candidate);
}

/// The time is the token: it also rises when lunatic starts again.
async fn lead_local(
    names: Local,
    environment: Arc<dyn Environment>,
    name: String,
    holder: Holder,
    begins: oneshot::Sender<Result<u64>>,
) {
    let is_running = || environment.get_process(holder.process).is_some();
    while is_running() && !names.take(&name, holder).await {
        sleep(LOCAL_PAUSE).await;
    }
    let time = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let _ = begins.send(Ok(time.as_micros() as u64));
    while is_running() && names.get(&name).await == Some(holder) {
        sleep(LOCAL_PAUSE).await;
    }
    end(&environment, holder.process, &name, Loss::Removed).await;
    names.remove_from(&name, holder).await;
}

/// Returns when the process does not run any more.
async fn end(environment: &Arc<dyn Environment>, process: u64, name: &str, loss: Loss) {
    if environment.get_process(process).is_some() {
        log::error!("process {process} is killed, because another one may get '{name}': {loss}");
    }
    while environment.get_process(process).is_some() {
        environment.send(process, Signal::Kill);
        sleep(LOCAL_PAUSE).await;
    }
}
