//! The host functions of lunatic that take a process id without a node.
//!
//! lunatic's own would treat a process of another node as one that has ended. These find the node
//! from the id of the process.

use std::{
    sync::{
        atomic::{AtomicBool, Ordering},
        Arc,
    },
    time::{Duration, Instant},
};

use anyhow::{bail, Context, Result};
use lunatic_process::{env::Environment, DeathReason, Process, Signal, WasmProcess};
use tokio::{task::yield_now, time::sleep};
use wasmtime::{Caller, Linker};

use super::{
    ends::runs,
    functions::{reply, Reply, State},
    node::Node,
    peers::{self, Request, Response},
    process_ids::{learn_node, other_node},
    remote::Delivery,
    ties::{self, Key, Notice, Role},
};
use crate::callsign::Holder;

/// Passes on only the first report of an end. A process that ends while it gets a link or a monitor
/// may or may not report that itself.
struct FirstReport {
    receiver: Arc<dyn Process>,
    is_sent: AtomicBool,
}

impl FirstReport {
    fn to(receiver: Arc<dyn Process>) -> Arc<Self> {
        Arc::new(Self { receiver, is_sent: AtomicBool::new(false) })
    }
}

impl Process for FirstReport {
    fn id(&self) -> u64 {
        self.receiver.id()
    }

    fn send(&self, signal: Signal) {
        let was_sent = self.is_sent.swap(true, Ordering::Relaxed);
        if !was_sent {
            self.receiver.send(signal);
        }
    }
}

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap1_async("lunatic::process", "kill", kill::<T, E>)?;
    linker.func_wrap1_async("lunatic::process", "exists", exists::<T, E>)?;
    linker.func_wrap2_async("lunatic::process", "link", link::<T, E>)?;
    linker.func_wrap("lunatic::process", "unlink", unlink::<T, E>)?;
    linker.func_wrap1_async("lunatic::process", "monitor", monitor::<T, E>)?;
    linker.func_wrap("lunatic::process", "stop_monitoring", stop_monitoring::<T, E>)?;
    linker.func_wrap2_async("lunatic::timer", "send_after", send_after::<T, E>)?;
    Ok(())
}

fn kill<T: State<E>, E: Environment>(caller: Caller<'_, T>, process: u64) -> Reply<'_, ()> {
    let (environment, this) = (caller.data().environment(), caller.data().id());
    reply("lunatic::process::kill", async move {
        learn_node(process).await;
        let Some(node) = other_node(process) else {
            environment.send(process, Signal::Kill);
            return Ok(());
        };
        let request = Request::Kill { process };
        let pending = peers::begin(peers::insist(node, environment.id(), request));
        tokio::spawn(async move {
            if pending.await == Response::Unsupported {
                ties::refuse_caller(&environment, this, node);
            }
        });
        Ok(())
    })
}

/// Waits while the node of the process is in the cluster and does not respond.
fn exists<T: State<E>, E: Environment>(caller: Caller<'_, T>, process: u64) -> Reply<'_, u32> {
    let environment = caller.data().environment();
    reply("lunatic::process::exists", async move {
        learn_node(process).await;
        let Some(node) = other_node(process) else {
            return Ok(environment.get_process(process).is_some().into());
        };
        match peers::insist(node, environment.id(), Request::Exists { process }).await {
            Response::Unsupported => bail!(ties::lacks_signals(node)),
            response => Ok((response == Response::Done).into()),
        }
    })
}

/// Tag 0 is none.
fn link<T: State<E>, E: Environment>(
    caller: Caller<'_, T>,
    tag: i64,
    process: u64,
) -> Reply<'_, ()> {
    reply("lunatic::process::link", async move {
        learn_node(process).await;
        let (state, tag) = (caller.data(), (tag != 0).then_some(tag));
        if let Some((node, key)) = tie_with(state, process, Role::Linked) {
            ties::add(state.environment(), node, key, Notice::Link(tag));
            // Otherwise an immediate normal end would look like a failure to the other process.
            yield_now().await;
            return Ok(());
        }
        let (environment, this) = (state.environment(), handle(state));
        let report = FirstReport::to(this.clone());
        if let Some(target) = environment.get_process(process) {
            this.send(Signal::Link(tag, target.clone()));
            target.send(Signal::Link(tag, report.clone()));
        }
        if !runs(&environment, process) {
            report.send(Signal::LinkDied(process, tag, DeathReason::NoProcess));
        }
        Ok(())
    })
}

fn unlink<T: State<E>, E: Environment>(caller: Caller<T>, process: u64) {
    let state = caller.data();
    if let Some((node, key)) = tie_with(state, process, Role::Linked) {
        ties::remove(node, key);
    }
    state.environment().send(process, Signal::UnLink { process_id: state.id() });
    handle(state).send(Signal::UnLink { process_id: process });
}

fn monitor<T: State<E>, E: Environment>(caller: Caller<'_, T>, process: u64) -> Reply<'_, ()> {
    reply("lunatic::process::monitor", async move {
        learn_node(process).await;
        let state = caller.data();
        let environment = state.environment();
        if let Some((node, key)) = tie_with(state, process, Role::Monitor) {
            ties::add(environment, node, key, Notice::Monitor(process));
            return Ok(());
        }
        let report = FirstReport::to(handle(state));
        environment.send(process, Signal::Monitor(report.clone()));
        if Node::get().is_some() && !runs(&environment, process) {
            report.send(Signal::ProcessDied(process));
        }
        Ok(())
    })
}

fn stop_monitoring<T: State<E>, E: Environment>(caller: Caller<T>, process: u64) {
    let state = caller.data();
    if let Some((node, key)) = tie_with(state, process, Role::Monitor) {
        ties::remove(node, key);
    }
    state.environment().send(process, Signal::StopMonitoring { process_id: state.id() });
}

/// Returns the id of the timer.
fn send_after<T: State<E>, E: Environment>(
    mut caller: Caller<'_, T>,
    process: u64,
    delay_ms: u64,
) -> Reply<'_, u64> {
    reply("lunatic::timer::send_after", async move {
        learn_node(process).await;
        start_timer(caller.data_mut(), process, Duration::from_millis(delay_ms))
    })
}

fn start_timer<T: State<E>, E: Environment>(
    state: &mut T,
    process: u64,
    delay: Duration,
) -> Result<u64> {
    let due = sleep(delay);
    let task = if let Some(node) = other_node(process) {
        let delivery = Delivery::take(state, node, process)?;
        tokio::spawn(async {
            due.await;
            let _ = delivery.send().await;
        })
    } else {
        let message = state.message_scratch_area().take().context("there is no message")?;
        let target = state.environment().get_process(process);
        tokio::spawn(async {
            due.await;
            if let Some(target) = target {
                target.send(Signal::Message(message));
            }
        })
    };
    let time = Instant::now().checked_add(delay).context("the delay is too long")?;
    Ok(state.timer_resources_mut().add(task, time))
}

/// The node and the key for a tie of the caller, unless the process runs on this node. A tie with a
/// standby is one with the holder of its name.
fn tie_with<T: State<E>, E: Environment>(
    state: &T,
    process: u64,
    role: Role,
) -> Option<(u64, Key)> {
    let env = state.environment().id();
    let target = match other_node(process) {
        Some(node) => Holder { node, process },
        None => Node::of(state)?.standbys.holder_for(env, process)?,
    };
    Some((target.node, Key { env, local: state.id(), remote: target.process, role }))
}

pub(crate) fn handle<T: State<E>, E: Environment>(state: &T) -> Arc<dyn Process> {
    Arc::new(WasmProcess::new(state.id(), state.signal_mailbox().0.clone()))
}
