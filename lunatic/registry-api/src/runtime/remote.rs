//! Messages to processes of other nodes.
//!
//! lunatic's own functions wait without a limit until the other node acknowledges a message, and
//! miss a reply that arrives before the acknowledgement.

use std::{collections::BTreeSet, future::pending, sync::Mutex, time::Duration};

use anyhow::{bail, ensure, Context, Result};
use lunatic_distributed::distributed::{message::ClientError, Client};
use lunatic_process::{env::Environment, message::Message};
use tokio::time::timeout;
use wasmtime::{Caller, Linker};

use super::functions::{is_lunatic_rs, reply, Reply, State};

const DONE: u32 = 0;
const NO_PROCESS: u32 = 1;
const NO_NODE: u32 = 2;
const TIMED_OUT: u32 = 9027;

/// How long a send waits for its acknowledgement. The message stays in the queue afterwards.
const ACKNOWLEDGEMENT: Duration = Duration::from_millis(500);
/// An acknowledgement that takes longer counts as lost.
const LATE_MAX: Duration = Duration::from_secs(60);

/// Nodes with an overdue acknowledgement. Sends to them do not wait, so that a process that has to
/// reply to a dead node continues to serve the others.
static SILENT: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

pub(crate) struct Delivery {
    client: Client,
    node: u64,
    env: u64,
    process: u64,
    tag: Option<i64>,
    bytes: Vec<u8>,
}

pub(crate) fn register<T: State<E>, E: Environment + 'static>(
    linker: &mut Linker<T>,
) -> Result<()> {
    linker.func_wrap2_async("lunatic::distributed", "send", send::<T, E>)?;
    linker.func_wrap4_async("lunatic::distributed", "send_receive_skip_search", request::<T, E>)?;
    Ok(())
}

fn send<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    node: u64,
    process: u64,
) -> Reply<'_, u32> {
    reply("lunatic::distributed::send", async move {
        let delivery = Delivery::take(caller.data_mut(), node, process)?;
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
        tokio::spawn(timeout(LATE_MAX, sending));
        Ok(DONE)
    })
}

/// Sends the message, and waits for one with this tag. A timeout of `u64::MAX` is none.
fn request<T: State<E>, E: Environment + 'static>(
    mut caller: Caller<'_, T>,
    node: u64,
    process: u64,
    tag: i64,
    timeout_ms: u64,
) -> Reply<'_, u32> {
    reply("lunatic::distributed::send_receive_skip_search", async move {
        let knows_only_timeouts = is_lunatic_rs(&mut caller);
        let state = caller.data_mut();
        let sending = Delivery::take(state, node, process)?.send();
        let refusal = async {
            match sending.await? {
                DONE => pending().await,
                // lunatic-rs would read a reply. It gets what it gets for an ended local process.
                _ if knows_only_timeouts && timeout_ms != u64::MAX => pending().await,
                NO_NODE if knows_only_timeouts => bail!("node {node} is not in the cluster"),
                _ if knows_only_timeouts => bail!("process {process} of node {node} has ended"),
                refused => Ok(refused),
            }
        };
        let (mailbox, tags) = (state.mailbox().clone(), [tag]);
        // Messages enter the mailbox only while this task waits, so the reply cannot be missed.
        let exchange = async {
            tokio::select! {
                biased;
                message = mailbox.pop_skip_search(Some(&tags)) => {
                    *state.message_scratch_area() = Some(message);
                    Ok(DONE)
                }
                refused = refusal => refused,
            }
        };
        timeout(Duration::from_millis(timeout_ms), exchange).await.unwrap_or(Ok(TIMED_OUT))
    })
}

impl Delivery {
    /// Takes the message that the process has written.
    pub fn take<T: State<E>, E: Environment>(
        state: &mut T,
        node: u64,
        process: u64,
    ) -> Result<Self> {
        let message = state.message_scratch_area().take().context("there is no message")?;
        let Message::Data(message) = message else { bail!("only data can be sent to a node") };
        ensure!(message.resources.is_empty(), "resources cannot be sent to another node");
        let (client, env) = (state.distributed()?.node_client.clone(), state.environment_id());
        Ok(Self { client, node, env, process, tag: message.tag, bytes: message.buffer })
    }

    /// The first poll queues the message behind the earlier ones for that node.
    pub async fn send(self) -> Result<u32> {
        let Self { client, node, env, process, tag, bytes } = self;
        match client.message_process(node, env, process, tag, bytes).await {
            Ok(()) => Ok(DONE),
            Err(ClientError::ProcessNotFound) => Ok(NO_PROCESS),
            Err(ClientError::NodeNotFound) => Ok(NO_NODE),
            Err(error) => bail!("node {node} did not take the message: {error:?}"),
        }
    }
}
