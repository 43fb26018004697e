//! Waits for the end of a process of this node.

use std::sync::{
    atomic::{AtomicU64, Ordering},
    Arc, Mutex,
};

use lunatic_process::{env::Environment, DeathReason, Process, Signal};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::ending::Outcome;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum End {
    Normal,
    Failure,
    /// The process had ended before it was observed, or has never existed.
    Absent,
    /// The process is on a node that has left, or cannot be reached. It may still run.
    Disconnected,
}

impl End {
    pub fn outcome(self) -> Outcome {
        match self {
            Self::Failure => Outcome::ProcessFailed,
            Self::Normal | Self::Absent | Self::Disconnected => Outcome::Stopped,
        }
    }
}

/// One direction of a link, because lunatic tells monitors no reason. A process drops the links that
/// are still among its signals when it ends, which also reports the end.
struct Observer {
    id: u64,
    end: Mutex<Option<oneshot::Sender<End>>>,
}

impl Process for Observer {
    fn id(&self) -> u64 {
        self.id
    }

    fn send(&self, signal: Signal) {
        let end = match signal {
            Signal::LinkDied(_, _, DeathReason::Normal) => End::Normal,
            _ => End::Failure,
        };
        if let Some(sender) = self.end.lock().unwrap().take() {
            let _ = sender.send(end);
        }
    }
}

/// Takes the observer back when the wait is cancelled.
struct Observed(Arc<dyn Process>, u64);

impl Drop for Observed {
    fn drop(&mut self) {
        self.0.send(Signal::UnLink { process_id: self.1 });
    }
}

pub(crate) fn runs(environment: &Arc<dyn Environment>, process: u64) -> bool {
    environment.get_process(process).is_some()
}

pub(crate) async fn ended(environment: &Arc<dyn Environment>, process: u64) {
    observe(environment, process).await;
}

/// Begins to observe the process before it returns.
pub(crate) fn observe(
    environment: &Arc<dyn Environment>,
    process: u64,
) -> impl Future<Output = End> + use<> {
    /// Downwards, far from the ids of processes.
    static NEXT_ID: AtomicU64 = AtomicU64::new(u64::MAX);

    let (sender, end) = oneshot::channel();
    let observed = environment.get_process(process).map(|target| {
        let id = NEXT_ID.fetch_sub(1, Ordering::Relaxed);
        target.send(Signal::Link(None, Arc::new(Observer { id, end: Mutex::new(Some(sender)) })));
        Observed(target, id)
    });
    // A signal that was sent while the process ended may never be dropped.
    let is_in_time = runs(environment, process);
    async move {
        let _observed = observed;
        if !is_in_time {
            return End::Absent;
        }
        end.await.unwrap_or(End::Absent)
    }
}
