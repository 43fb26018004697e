//! Ends the wait of a parent whose child is killed before it has sent the result of its `init`.
//!
//! lunatic-rs starts a process with three calls: it spawns it, sends it its own address and a tag,
//! and receives that tag without a time limit. Between the last two, the `Start` is kept in the
//! parent's buffer for messages, so any other message drops it.
//!
//! Other code can make the same calls, and expect another type. So the node replies only for a child
//! that has a name, or has begun with `lunatic::trap::catch` as `init` does. If another child fails,
//! its parent dies, as the caller of a request does.

use std::{
    future::pending,
    pin::Pin,
    sync::{atomic::Ordering, Arc, Mutex},
    time::Duration,
};

use anyhow::{ensure, Context, Result};
use lunatic_process::{
    env::Environment,
    mailbox::MessageMailbox,
    message::{DataMessage, Message},
    Signal,
};
use tokio::time::{sleep, timeout};
use wasmtime::{Caller, Extern, Linker};

use super::{
    child::{Child, Wanted},
    ends::{observe, End},
    families::{Birth, Family},
    functions::{is_lunatic_rs, read_bytes, read_text, reply, write_u64, Reply, State},
    handshake::Serializer,
    inits,
    node::node_id,
    remote::{observe_callee, LAST_REPLY, NO_TIMEOUT, TIMED_OUT},
};
use crate::callsign::Holder;

pub(crate) struct Start {
    child: u64,
    birth: Arc<Birth>,
    serializer: Serializer,
    tag: i64,
    end: Pin<Box<dyn Future<Output = End> + Send>>,
}

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap8_async("lunatic::process", "spawn", spawn::<T, E>)?;
    linker.func_wrap("lunatic::distributed", "module_id", module_id::<T, E>)?;
    linker.func_wrap("lunatic::message", "send", send::<T, E>)?;
    linker.func_wrap2_async("lunatic::trap", "catch", catch::<T, E>)?;
    linker.func_wrap3_async("lunatic::message", "receive", receive::<T, E>)?;
    inits::note_hooks();
    Ok(())
}

/// 0: writes the id of the process. 1: writes the id of the error.
#[allow(clippy::too_many_arguments)] // lunatic's signature
fn spawn<T: State<E>, E: Environment>(
    mut caller: Caller<'_, T>,
    link: i64,
    config: i64,
    module: i64,
    function_at: u32,
    function_len: u32,
    params_at: u32,
    params_len: u32,
    id_at: u32,
) -> Reply<'_, u32> {
    reply("lunatic::process::spawn", async move {
        let function = read_text(&mut caller, function_at, function_len)?;
        let params = read_bytes(&mut caller, params_at, params_len)?;
        let wanted = Wanted { link, config, module, function, params };
        let state = caller.data_mut();
        let (result, id) = match Child::new(state, &wanted).await? {
            Ok(child) => {
                let id = child.id();
                child.run();
                (0, id)
            }
            Err(error) => (1, state.error_resources_mut().add(error)),
        };
        write_u64(&mut caller, id_at, id)?;
        Ok(result)
    })
}

/// lunatic-rs calls this when it spawns a process on another node.
fn module_id<T: State<E>, E: Environment>(caller: Caller<T>) -> u64 {
    let state = caller.data();
    Family::of(state.environment(), state.id()).note_birth(Arc::default());
    state.module_id()
}

fn send<T: State<E>, E: Environment>(mut caller: Caller<T>, process: u64) -> Result<u32> {
    let node = node_id(caller.data());
    let start = Start::recognise(&mut caller, Holder { node, process });
    let state = caller.data_mut();
    let mut message = state.message_scratch_area().take().context("there is no message")?;
    if let (Some(start), Message::Data(arguments)) = (start, &mut message) {
        arguments.add_resource(start.birth.clone());
        start.keep(state);
    }
    state.environment().send(process, Signal::Message(message));
    Ok(0)
}

/// Calls back into the guest. Returns its result, or 0 after a trap.
fn catch<T: State<E>, E: Environment>(
    mut caller: Caller<'_, T>,
    function: i32,
    argument: i32,
) -> Reply<'_, i32> {
    reply("lunatic::trap::catch", async move {
        if let Some(birth) = take_attachment::<Birth>(caller.data_mut().message_scratch_area()) {
            birth.is_abstract.store(true, Ordering::Relaxed);
        }
        let entry = caller.get_export("_lunatic_catch_trap").and_then(Extern::into_func);
        let entry = entry.context("the module must export the function _lunatic_catch_trap")?;
        let entry = entry.typed::<(i32, i32), i32>(&caller)?;
        let (env, this) = (caller.data().environment().id(), caller.data().id());
        let is_init = inits::on_catch(env, this);
        let result = entry.call_async(&mut caller, (function, argument)).await;
        if is_init {
            inits::on_return(env, this);
        }
        Ok(result.unwrap_or(0))
    })
}

/// Waits for a message with one of the tags, or for any if there are none. Returns its kind.
fn receive<T: State<E>, E: Environment>(
    mut caller: Caller<'_, T>,
    tags_at: u32,
    tag_count: u32,
    timeout_ms: u64,
) -> Reply<'_, u32> {
    reply("lunatic::message::receive", async move {
        let tags = read_tags(&mut caller, tags_at, tag_count)?;
        let state = caller.data_mut();
        let start = Start::take(state).filter(|start| tags == [start.tag]);
        let (env, this) = (state.environment().id(), state.id());
        inits::on_receive(env, this);
        let next = next_message(state.mailbox(), &tags, env, this);
        let message = match (timeout_ms, start) {
            (NO_TIMEOUT, None) => next.await,
            (NO_TIMEOUT, Some(start)) => tokio::select! {
                biased;
                message = next => message,
                result = start.result_after_failure() => Message::Data(result?),
            },
            _ => match timeout(Duration::from_millis(timeout_ms), next).await {
                Ok(message) => message,
                Err(_) => return Ok(TIMED_OUT),
            },
        };
        let kind = match message {
            Message::Data(_) => 0,
            Message::LinkDied(_) => 1,
            Message::ProcessDied(_) => 2,
        };
        *state.message_scratch_area() = Some(message);
        Ok(kind)
    })
}

fn read_tags<T>(caller: &mut Caller<T>, at: u32, count: u32) -> Result<Vec<i64>> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let bytes = read_bytes(caller, at, count.checked_mul(8).context("there are too many tags")?)?;
    let (tags, _) = bytes.as_chunks();
    Ok(tags.iter().copied().map(i64::from_le_bytes).collect())
}

/// Skips the failures of children that the process has shut down.
async fn next_message(mailbox: &MessageMailbox, tags: &[i64], env: u64, process: u64) -> Message {
    let tags = (!tags.is_empty()).then_some(tags);
    loop {
        let message = mailbox.pop(tags).await;
        let Message::LinkDied(tag) = message else { return message };
        let Some(family) = Family::find(env, process) else { return message };
        let was_dismissed = family.take_failure(tag);
        if !was_dismissed {
            return message;
        }
    }
}

/// Removes the last resource of the message, if it has this type.
fn take_attachment<R: Send + Sync + 'static>(message: &mut Option<Message>) -> Option<Arc<R>> {
    let Some(Message::Data(message)) = message else { return None };
    let attachment = message.resources.last()?.clone()?.downcast().ok()?;
    message.resources.pop();
    Some(attachment)
}

impl Start {
    /// Call it before the caller's message is sent. Observes the receiver if that is a start.
    pub fn recognise<T: State<E>, E: Environment>(
        caller: &mut Caller<T>,
        to: Holder,
    ) -> Option<Self> {
        let state = caller.data_mut();
        let environment = state.environment();
        let parent = Holder { node: node_id(state), process: state.id() };
        let Some(Message::Data(DataMessage { tag: None, buffer, .. })) =
            state.message_scratch_area()
        else {
            return None;
        };
        let birth = Family::find(environment.id(), parent.process)?.take_birth()?;
        let (serializer, tag) = Serializer::of_start(buffer, parent)?;
        let is_other_process = birth.child.is_some_and(|child| child != to.process);
        if is_other_process || !is_lunatic_rs(caller) {
            return None;
        }
        let end: Pin<Box<dyn Future<Output = End> + Send>> = if to.node == parent.node {
            Box::pin(observe(&environment, to.process))
        } else {
            Box::pin(observe_callee(environment, parent.process, to))
        };
        Some(Self { child: to.process, birth, serializer, tag, end })
    }

    /// Call it after the message was taken.
    pub fn keep<T: State<E>, E: Environment>(self, parent: &mut T) {
        let mut carrier = DataMessage::default();
        carrier.add_resource(Arc::new(Mutex::new(self)));
        *parent.message_scratch_area() = Some(Message::Data(carrier));
    }

    fn take<T: State<E>, E: Environment>(parent: &mut T) -> Option<Self> {
        let start = take_attachment::<Mutex<Self>>(parent.message_scratch_area())?;
        Arc::into_inner(start)?.into_inner().ok()
    }

    async fn result_after_failure(self) -> Result<DataMessage> {
        let Self { child, birth, serializer, tag, end } = self;
        if end.await == End::Normal {
            // The child has replied, or has left that to another process.
            return pending().await;
        }
        sleep(LAST_REPLY).await;
        let is_abstract = birth.is_abstract.load(Ordering::Relaxed);
        ensure!(is_abstract, "process {child} or its node has failed before its first reply");
        log::warn!("process {child} was killed before its init returned");
        if birth.is_linked {
            // The link reports the failure. A supervisor survives that, but not a failed start.
            return serializer.init_succeeded(tag);
        }
        serializer.init_panicked(tag)
    }
}
