//! The signals between nodes, and what their acknowledgements say about the other node.
//!
//! A signal is JSON in an ordinary message of lunatic, for a reserved process id. lunatic sends all
//! messages for one node in order on one connection. If that breaks, it continues on a new one, and
//! the messages that were on their way are never acknowledged.

use std::{
    future::ready,
    pin::Pin,
    sync::OnceLock,
    task::{Context, Poll, Waker},
    time::Duration,
};

use lunatic_distributed::distributed::{message::ClientError, Client};
use serde::{Deserialize, Serialize};
use tokio::{sync::Mutex, time::timeout};

use super::{
    ends::End,
    node::{control, silence_max},
    ties::{Key, Tag},
};
use crate::lease::now;

/// Patch 6 gives the messages for this process to `signals::receive_signal`.
const SIGNALS: u64 = u64::MAX;
/// After this time without an acknowledgement, the sender looks for the reason.
const OVERDUE: Duration = Duration::from_millis(500);
/// How long a list of the nodes shows that one is in the cluster, and the time limit of a request.
const LIST_AGE: Duration = Duration::from_secs(1);

pub(crate) static CLIENT: OnceLock<Client> = OnceLock::new();

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Changes the ties between the receiver and node `from`.
    Ties {
        from: u64,
        epoch: u64,
        change: Change,
    },
    Kill {
        process: u64,
    },
    Exists {
        process: u64,
    },
    Probe,
}

/// Keys are those of the sender.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Only compares the epochs.
    None,
    Add(Key, Tag),
    /// The tie continues in this epoch, which the sender is about to begin.
    Keep(Key, u64),
    Remove(Key),
    Ended(Key, End),
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    NoProcess,
    /// The request was ignored, because the receiver has this later epoch.
    Outdated(u64),
    /// The node does not know the request.
    Unsupported,
    /// The node is not in the cluster, and does not respond.
    Left,
    /// The request may or may not have arrived.
    Lost,
}

/// Call it before the node runs processes or accepts connections.
pub fn connect_peers(client: &Client) {
    CLIENT.get_or_init(|| client.clone());
}

impl Response {
    /// lunatic's acknowledgement has room for data only in this error.
    pub fn into_acknowledgement(self) -> Result<(), ClientError> {
        Err(ClientError::Unexpected(serde_json::json!(self).to_string()))
    }

    fn of(acknowledgement: Result<(), ClientError>) -> Self {
        match acknowledgement {
            Err(ClientError::Unexpected(text)) => {
                serde_json::from_str(&text).unwrap_or(Self::Unsupported)
            }
            Err(ClientError::NodeNotFound) => Self::Left,
            _ => Self::Unsupported,
        }
    }
}

/// Polls a future once before it returns. That queues a message behind the earlier ones.
pub(crate) fn begin<T: Send + 'static>(
    sending: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = T> + Send>> {
    let mut sending = Box::pin(sending);
    match sending.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Box::pin(ready(result)),
        Poll::Pending => sending,
    }
}

/// Queues the request immediately. The response takes up to `silence_max`.
pub(crate) fn send(
    node: u64,
    env: u64,
    request: Request,
) -> impl Future<Output = Response> + Unpin {
    begin(async move {
        let Some(client) = CLIENT.get() else { return Response::Unsupported };
        let bytes = serde_json::json!(request).to_string().into_bytes();
        let sending = client.message_process(node, env, SIGNALS, None, bytes);
        timeout(silence_max(), sending).await.map_or(Response::Lost, Response::of)
    })
}

/// As `send`, but notices within about a second that the node has left, or that the request is lost.
pub(crate) async fn ask(node: u64, env: u64, request: Request) -> Response {
    let mut pending = send(node, env, request);
    let failure = async {
        loop {
            if has_left(node).await {
                return Response::Left;
            }
            if timeout(OVERDUE, send(node, env, Request::Probe)).await.is_ok() {
                return Response::Lost; // acknowledgements arrive in order
            }
        }
    };
    if let Ok(response) = timeout(OVERDUE, &mut pending).await {
        return response;
    }
    let failure = tokio::select! {
        response = &mut pending => return response,
        failure = failure => failure,
    };
    // Both acknowledgements may have arrived together.
    timeout(Duration::ZERO, pending).await.unwrap_or(failure)
}

/// Retries a request until the node has responded or left.
pub(crate) async fn insist(node: u64, env: u64, request: Request) -> Response {
    loop {
        let response = ask(node, env, request).await;
        if response != Response::Lost {
            return response;
        }
    }
}

/// Whether the list of the nodes lacks this one. False during an outage of the control server.
pub(crate) async fn has_left(node: u64) -> bool {
    let called = now();
    if is_listed(node, called.saturating_sub(LIST_AGE)).await != Some(false) {
        return false;
    }
    // The node may have joined or returned after that list was made.
    is_listed(node, called).await == Some(false)
}

/// Looks in a list that was requested at `since` or later. `None`: that request has failed.
async fn is_listed(node: u64, since: Duration) -> Option<bool> {
    /// When the last request for the list began, and whether it succeeded.
    static LAST_REQUEST: Mutex<(Duration, bool)> = Mutex::const_new((Duration::ZERO, false));

    let control = control()?;
    let mut last = LAST_REQUEST.lock().await;
    if last.0 < since {
        let began = now();
        let result = timeout(LIST_AGE, control.refresh_nodes()).await;
        *last = (began, matches!(result, Ok(Ok(()))));
    }
    last.1.then(|| control.node_ids().contains(&node))
}
