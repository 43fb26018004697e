//! The host functions `put`, `get` and `remove` of `lunatic::registry`, and what all host functions
//! of this crate share.
//!
//! A function that cannot know the state of a name waits until it can, because a guest would take
//! any result for an answer. If callsign refuses a request, the guest's process ends with a trap.

use std::time::Duration;

use anyhow::{Context, Result};
use lunatic_common_api::get_memory;
use lunatic_distributed::DistributedCtx;
use lunatic_error_api::ErrorCtx;
use lunatic_process::{env::Environment, state::ProcessState};
use lunatic_process_api::{ProcessConfigCtx, ProcessCtx};
use lunatic_timer_api::TimerCtx;
use lunatic_wasi_api::LunaticWasiCtx;
use wasmtime::{Caller, Linker, ResourceLimiter};

use super::{blocks, names::Names, node::Node, processes, remote, spawn::get_or_spawn, starts};
use crate::callsign::Holder;

/// What the functions need of the state of a process.
pub trait State<E: Environment>:
    ProcessState<Config: ProcessConfigCtx>
    + ProcessCtx<Self>
    + DistributedCtx<E>
    + ErrorCtx
    + LunaticWasiCtx
    + TimerCtx
    + ResourceLimiter
    + Send
    + Sync
    + 'static
{
}

impl<T, E: Environment> State<E> for T where
    T: ProcessState<Config: ProcessConfigCtx>
        + ProcessCtx<T>
        + DistributedCtx<E>
        + ErrorCtx
        + LunaticWasiCtx
        + TimerCtx
        + ResourceLimiter
        + Send
        + Sync
        + 'static
{
}

pub(crate) type Reply<'a, R> = Box<dyn Future<Output = Result<R>> + Send + 'a>;

pub fn register<T: State<E>, E: Environment + 'static>(linker: &mut Linker<T>) -> Result<()> {
    linker.func_wrap4_async("lunatic::registry", "put", put::<T, E>)?;
    linker.func_wrap4_async("lunatic::registry", "get", get::<T, E>)?;
    linker.func_wrap2_async("lunatic::registry", "remove", remove::<T, E>)?;
    blocks::register(linker)?;
    // lunatic-process-api has registered its own, which knows only the names of one process tree.
    linker.allow_shadowing(true);
    linker.func_wrap11_async("lunatic::process", "get_or_spawn", get_or_spawn::<T, E>)?;
    linker.allow_shadowing(false);
    Ok(())
}

/// Replaces the functions of lunatic that go wrong between nodes. A patch calls it after all of
/// them are registered.
pub fn register_last<T: State<E>, E: Environment + 'static>(linker: &mut Linker<T>) -> Result<()> {
    linker.allow_shadowing(true);
    processes::register(linker)?;
    remote::register(linker)?;
    if Node::get().is_some() {
        starts::register(linker)?;
    }
    linker.allow_shadowing(false);
    Ok(())
}

fn put<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
    node: u64,
    process: u64,
) -> Reply<'_, ()> {
    reply("lunatic::registry::put", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        Names::of(caller.data(), &name).put(&name, Holder { node, process }).await
    })
}

/// 0: found. 1: not registered; nothing is written.
fn get<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
    node_at: u32,
    process_at: u32,
) -> Reply<'_, u32> {
    reply("lunatic::registry::get", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        let holder = Names::wait(caller.data(), &name, Duration::ZERO).await?;
        write_holder(&mut caller, node_at, process_at, holder)
    })
}

fn remove<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    name_at: u32,
    name_len: u32,
) -> Reply<'_, ()> {
    reply("lunatic::registry::remove", async move {
        let name = read_text(&mut caller, name_at, name_len)?;
        Names::of(caller.data(), &name).remove(&name).await
    })
}

pub(crate) fn reply<'a, R>(
    function: &'static str,
    work: impl Future<Output = Result<R>> + Send + 'a,
) -> Reply<'a, R> {
    Box::new(async move { report(function, work.await) })
}

/// By default lunatic's log says that a process failed, but not why.
fn report<R>(function: &'static str, result: Result<R>) -> Result<R> {
    result.context(function).inspect_err(|error| log::error!("{error:#}"))
}

/// Whether the guest was written with lunatic-rs.
pub(crate) fn is_lunatic_rs<T>(caller: &mut Caller<T>) -> bool {
    caller.get_export("_lunatic_catch_trap").is_some()
}

pub(crate) fn read_bytes<T>(caller: &mut Caller<T>, at: u32, len: u32) -> Result<Vec<u8>> {
    let memory = get_memory(caller)?;
    let bytes = memory.data(&*caller).get(at as usize..at as usize + len as usize);
    Ok(bytes.context("an argument is outside of the memory")?.to_vec())
}

pub(crate) fn read_text<T>(caller: &mut Caller<T>, at: u32, len: u32) -> Result<String> {
    String::from_utf8(read_bytes(caller, at, len)?).context("an argument is not UTF-8")
}

/// The result of functions that look a name up.
pub(crate) fn write_holder<T>(
    caller: &mut Caller<T>,
    node_at: u32,
    process_at: u32,
    holder: Option<Holder>,
) -> Result<u32> {
    let Some(Holder { node, process }) = holder else { return Ok(1) };
    write_u64(caller, node_at, node)?;
    write_u64(caller, process_at, process)?;
    Ok(0)
}

pub(crate) fn write_u64<T>(caller: &mut Caller<T>, at: u32, value: u64) -> Result<()> {
    write_bytes(caller, at, &value.to_le_bytes())
}

pub(crate) fn write_bytes<T>(caller: &mut Caller<T>, at: u32, bytes: &[u8]) -> Result<()> {
    let memory = get_memory(caller)?;
    memory.write(caller, at as usize, bytes).context("a result is outside of the memory")
}
