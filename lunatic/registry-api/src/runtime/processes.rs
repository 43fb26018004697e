//! The host functions of lunatic that take a process id without a node.
//!
//! lunatic's own would treat a process of another node as one that has ended. Delayed messages are
//! sent to that node. For the others, nodes have no request, so they trap with the reason.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{bail, Context, Result};
use lunatic_process::{env::Environment, DeathReason, Process, Signal, WasmProcess};
use tokio::time::sleep;
use wasmtime::{Caller, Linker};

use super::{
    functions::{report, State},
    process_ids::other_node,
    remote::Delivery,
};

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap("lunatic::process", "kill", kill::<T, E>)?;
    linker.func_wrap("lunatic::process", "exists", exists::<T, E>)?;
    linker.func_wrap("lunatic::process", "link", link::<T, E>)?;
    linker.func_wrap("lunatic::process", "monitor", monitor::<T, E>)?;
    linker.func_wrap("lunatic::timer", "send_after", send_after::<T, E>)?;
    Ok(())
}

fn kill<T: State<E>, E: Environment>(caller: Caller<T>, process: u64) -> Result<()> {
    if let Some(target) = find("lunatic::process::kill", caller.data(), process)? {
        target.send(Signal::Kill);
    }
    Ok(())
}

fn exists<T: State<E>, E: Environment>(caller: Caller<T>, process: u64) -> Result<u32> {
    Ok(find("lunatic::process::exists", caller.data(), process)?.is_some().into())
}

/// Tag 0 is none.
fn link<T: State<E>, E: Environment>(caller: Caller<T>, tag: i64, process: u64) -> Result<()> {
    let (this, tag) = (handle(caller.data()), (tag != 0).then_some(tag));
    match find("lunatic::process::link", caller.data(), process)? {
        Some(target) => {
            target.send(Signal::Link(tag, this.clone()));
            this.send(Signal::Link(tag, target));
        }
        None => this.send(Signal::LinkDied(process, tag, DeathReason::NoProcess)),
    }
    Ok(())
}

fn monitor<T: State<E>, E: Environment>(caller: Caller<T>, process: u64) -> Result<()> {
    if let Some(target) = find("lunatic::process::monitor", caller.data(), process)? {
        target.send(Signal::Monitor(handle(caller.data())));
    }
    Ok(())
}

/// Returns the id of the timer.
fn send_after<T: State<E>, E: Environment>(
    mut caller: Caller<T>,
    process: u64,
    delay_ms: u64,
) -> Result<u64> {
    let (state, delay) = (caller.data_mut(), Duration::from_millis(delay_ms));
    let due = sleep(delay);
    let task = if let Some(node) = other_node(process) {
        let delivery = report("lunatic::timer::send_after", Delivery::take(state, node, process))?;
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

/// `None`: the process has ended.
fn find<T: State<E>, E: Environment>(
    function: &'static str,
    state: &T,
    process: u64,
) -> Result<Option<Arc<dyn Process>>> {
    let find = || match other_node(process) {
        Some(node) => bail!(
            "process {process} is on node {node}, but this works only within a node: send it a \
             message instead"
        ),
        None => Ok(state.environment().get_process(process)),
    };
    report(function, find())
}

pub(crate) fn handle<T: State<E>, E: Environment>(state: &T) -> Arc<dyn Process> {
    Arc::new(WasmProcess::new(state.id(), state.signal_mailbox().0.clone()))
}
