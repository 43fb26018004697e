//! Messages to processes of other nodes, and requests that end with their callee.
//!
//! lunatic's own functions wait without a limit until the other node acknowledges a message, and
//! miss a reply that arrives before the acknowledgement.

use std::{
    collections::BTreeSet,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{bail, ensure, Context, Result};
use lunatic_distributed::distributed::{message::ClientError, Client};
use lunatic_process::{env::Environment, message::Message, Signal};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use wasmtime::{Caller, Linker};

use super::{
    ends::{ended, runs, End},
    families::Family,
    functions::{is_lunatic_rs, reply, Reply, State},
    handshake::Serializer,
    node::{lease_length, node_id, silence_max, Node},
    peers::{self, Response},
    starts::Start,
    ties::{self, Key, Notice, Role},
};
use crate::{callsign::Holder, lease::now};

const DONE: u32 = 0;
const NO_PROCESS: u32 = 1;
const NO_NODE: u32 = 2;
pub(crate) const TIMED_OUT: u32 = 9027;
pub(crate) const NO_TIMEOUT: u64 = u64::MAX;

/// How long a send waits for its acknowledgement. The message stays in the queue afterwards.
const ACKNOWLEDGEMENT: Duration = Duration::from_millis(500);
/// A request gets a tie only after this time, so a fast one costs no further messages.
const SLOW_REQUEST: Duration = Duration::from_millis(200);
/// For a reply that has arrived before the end of its sender, but is not in the mailbox yet.
pub(crate) const LAST_REPLY: Duration = Duration::from_millis(10);

/// Nodes with an overdue acknowledgement. Sends to them do not wait, so that a process that has to
/// reply to a dead node continues to serve the others.
static SILENT: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

pub(crate) struct Delivery {
    client: &'static Client,
    node: u64,
    env: u64,
    process: u64,
    tag: Option<i64>,
    bytes: Vec<u8>,
}

/// Removes the tie of a request when the request ends.
struct Waiting(u64, Key);

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap2_async("lunatic::distributed", "send", send::<T, E>)?;
    linker.func_wrap4_async("lunatic::distributed", "send_receive_skip_search", request::<T, E>)?;
    if Node::get().is_some() {
        let function = request_nearby::<T, E>;
        linker.func_wrap3_async("lunatic::message", "send_receive_skip_search", function)?;
    }
    Ok(())
}

fn send<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    node: u64,
    process: u64,
) -> Reply<'_, u32> {
    reply("lunatic::distributed::send", async move {
        let start = Start::recognise(&mut caller, Holder { node, process });
        let delivery = Delivery::take(caller.data_mut(), node, process)?;
        if let Some(start) = start {
            start.keep(caller.data_mut());
        }
        let mut sending = Box::pin(async move {
            let result = delivery.send().await?;
            if result != NO_NODE {
                SILENT.lock().unwrap().remove(&node);
            }
            Ok(result)
        });
        let is_silent = SILENT.lock().unwrap().contains(&node);
        let patience = if is_silent { Duration::ZERO } else { ACKNOWLEDGEMENT };
        if let Ok(result) = timeout(patience, &mut sending).await {
            return result;
        }
        SILENT.lock().unwrap().insert(node);
        tokio::spawn(sending);
        Ok(DONE)
    })
}

/// Sends the message, and waits for one with this tag.
fn request<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    node: u64,
    process: u64,
    tag: i64,
    timeout_ms: u64,
) -> Reply<'_, u32> {
    reply("lunatic::distributed::send_receive_skip_search", async move {
        let grace = grace_for(&mut caller);
        let state = caller.data_mut();
        let sending = Delivery::take(state, node, process)?.send();
        let (environment, this) = (state.environment(), state.id());
        let callee = Holder { node, process };
        let refusal = async {
            match sending.await? {
                DONE => pending().await,
                refused => Ok(refused),
            }
        };
        let end = async {
            let sent = now();
            sleep(SLOW_REQUEST).await;
            if now() - sent > silence_max() {
                return NO_NODE; // this node was frozen, and a new tie would not show a lost reply
            }
            callee_end(environment, this, callee, grace).await
        };
        let failure = async {
            tokio::select! {
                refused = refusal => refused.map(|code| (callee, code)),
                code = end => Ok((callee, code)),
            }
        };
        await_reply(&mut caller, tag, timeout_ms, failure).await
    })
}

/// A request within this node. If a standby forwards it, it fails like one to the holder.
fn request_nearby<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    process: u64,
    tag: i64,
    timeout_ms: u64,
) -> Reply<'_, u32> {
    reply("lunatic::message::send_receive_skip_search", async move {
        let ends_with_callee = timeout_ms == NO_TIMEOUT && is_lunatic_rs(&mut caller);
        let grace = grace_for(&mut caller);
        let state = caller.data_mut();
        let (environment, node, this) = (state.environment(), node_id(state), state.id());
        let message = state.message_scratch_area().take().context("there is no message")?;
        let stopped = Serializer::reply_to_shutdown(&message, Holder { node, process: this });
        let stopped = stopped.filter(|_| ends_with_callee);
        let family = stopped.as_ref().and_then(|_| Family::find(environment.id(), this));
        let stops_child = family.is_some_and(|family| family.dismiss(process));
        let first_holder = holder_for(environment.id(), process);
        let mailbox = state.mailbox().clone();
        let may_be_passed_on = stopped.is_none() && runs(&environment, process);
        environment.send(process, Signal::Message(message));
        let failure = async {
            sleep(SLOW_REQUEST).await;
            let forwarded = forwarded_to(environment.id(), process, first_holder);
            tokio::select! {
                biased;
                holder = forwarded, if !stops_child => {
                    return Ok((holder, callee_end(environment.clone(), this, holder, grace).await));
                }
                () = ended(&environment, process), if ends_with_callee => {}
            }
            sleep(if may_be_passed_on { grace } else { LAST_REPLY }).await;
            let Some(stopped) = stopped else { return Ok((Holder { node, process }, NO_PROCESS)) };
            // The shutdown of a process that has ended succeeds.
            mailbox.push(Message::Data(stopped));
            pending().await
        };
        await_reply(&mut caller, tag, timeout_ms, failure).await
    })
}

/// How long a request outlasts a callee that has received it, and may have left the reply to another
/// process. A caller with lunatic-rs dies afterwards. Any other gets a result, and can wait itself.
fn grace_for<T>(caller: &mut Caller<T>) -> Duration {
    if is_lunatic_rs(caller) {
        return lease_length();
    }
    LAST_REPLY
}

fn holder_for(env: u64, process: u64) -> Option<Holder> {
    Node::get()?.standbys.holder_for(env, process)
}

/// Returns when the process is a standby that has forwarded a request. A standby keeps its messages
/// while it competes for the name.
async fn forwarded_to(env: u64, process: u64, first_holder: Option<Holder>) -> Holder {
    if !Node::get().is_some_and(|node| node.scope.has_standbys()) {
        return pending().await;
    }
    let mut pause = SLOW_REQUEST;
    loop {
        if let Some(holder) = first_holder.or_else(|| holder_for(env, process)) {
            return holder;
        }
        sleep(pause).await;
        pause += SLOW_REQUEST;
    }
}

/// Waits for the message with this tag, until `failure` returns the callee and what became of it.
async fn await_reply<T: State<E>, E: Environment>(
    caller: &mut Caller<'_, T>,
    tag: i64,
    timeout_ms: u64,
    failure: impl Future<Output = Result<(Holder, u32)>>,
) -> Result<u32> {
    // lunatic-rs reads a reply after every result except a timeout.
    let knows_only_timeouts = is_lunatic_rs(caller);
    let has_timeout = timeout_ms != NO_TIMEOUT;
    let failure = async {
        let (Holder { node, process }, code) = failure.await?;
        match code {
            _ if !knows_only_timeouts => Ok(code),
            NO_NODE if has_timeout => Ok(TIMED_OUT),
            NO_NODE => bail!("node {node} is not in the cluster, or cannot be reached"),
            _ if has_timeout => pending().await, // as for an ended process of this node
            _ => bail!("process {process} of node {node} has ended"),
        }
    };
    let state = caller.data_mut();
    let (mailbox, tags) = (state.mailbox().clone(), [tag]);
    // Messages enter the mailbox only while this task waits, so the reply cannot be missed.
    let exchange = async {
        tokio::select! {
            biased;
            message = mailbox.pop_skip_search(Some(&tags)) => {
                *state.message_scratch_area() = Some(message);
                Ok(DONE)
            }
            result = failure => result,
        }
    };
    timeout(Duration::from_millis(timeout_ms), exchange).await.unwrap_or(Ok(TIMED_OUT))
}

/// Begins to observe a process of another node before it returns.
pub(crate) fn observe_callee(
    environment: Arc<dyn Environment>,
    caller: u64,
    callee: Holder,
) -> impl Future<Output = End> {
    let env = environment.id();
    let key = Key { env, local: caller, remote: callee.process, role: Role::Caller };
    let (notice, end) = oneshot::channel();
    ties::add(environment, callee.node, key, Notice::Caller(notice));
    let waiting = Waiting(callee.node, key);
    async move {
        let _waiting = waiting;
        end.await.unwrap_or(End::Absent)
    }
}

/// Returns `NO_NODE` when the callee's node is lost, or `NO_PROCESS` `grace` after the callee's end.
async fn callee_end(
    environment: Arc<dyn Environment>,
    caller: u64,
    callee: Holder,
    grace: Duration,
) -> u32 {
    let (code, delay) = match observe_callee(environment, caller, callee).await {
        End::Disconnected => (NO_NODE, LAST_REPLY),
        End::Normal | End::Failure | End::Absent => (NO_PROCESS, grace),
    };
    sleep(delay).await;
    code
}

impl Drop for Waiting {
    fn drop(&mut self) {
        ties::remove(self.0, self.1);
    }
}

impl Delivery {
    pub fn new(env: u64, to: Holder, message: Message) -> Result<Self> {
        let Message::Data(message) = message else { bail!("only data can be sent to a node") };
        ensure!(message.resources.is_empty(), "resources cannot be sent to another node");
        let client = peers::CLIENT.get().context("this program is not a node")?;
        let Holder { node, process } = to;
        Ok(Self { client, node, env, process, tag: message.tag, bytes: message.buffer })
    }

    /// Takes the message that the process has written.
    pub fn take<T: State<E>, E: Environment>(
        state: &mut T,
        node: u64,
        process: u64,
    ) -> Result<Self> {
        let message = state.message_scratch_area().take().context("there is no message")?;
        Self::new(state.environment_id(), Holder { node, process }, message)
    }

    /// The first poll queues the message behind the earlier ones for that node.
    pub async fn send(self) -> Result<u32> {
        let Self { client, node, env, process, tag, bytes } = self;
        let sent = now();
        let sending = client.message_process(node, env, process, tag, bytes);
        let Ok(acknowledgement) = timeout(silence_max(), sending).await else {
            // It may have been a reply, for which a process of that node still waits.
            ties::note_failure(node, Response::Lost, sent);
            return Ok(NO_NODE);
        };
        match acknowledgement {
            Ok(()) => Ok(DONE),
            Err(ClientError::ProcessNotFound) => Ok(NO_PROCESS),
            Err(ClientError::NodeNotFound) => Ok(NO_NODE),
            Err(error) => bail!("node {node} did not take the message: {error:?}"),
        }
    }

    pub fn send_in_background(self) {
        tokio::spawn(peers::begin(self.send()));
    }
}
