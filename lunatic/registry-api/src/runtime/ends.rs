//! Waits for the end of a process of this node.

use std::sync::{
    atomic::{AtomicU64, Ordering},
    Arc,
};

use lunatic_process::{env::Environment, Process, Signal};
use tokio::sync::oneshot;

/// A process drops its monitors when it ends, also those that are still among its signals. So this
/// one reports the end by being dropped.
struct Monitor {
    id: u64,
    _alive: oneshot::Sender<()>,
}

impl Process for Monitor {
    fn id(&self) -> u64 {
        self.id
    }

    fn send(&self, _: Signal) {}
}

/// Takes the monitor back if nobody waits any more.
struct Monitored(Arc<dyn Process>, u64);

impl Drop for Monitored {
    fn drop(&mut self) {
        self.0.send(Signal::StopMonitoring { process_id: self.1 });
    }
}

pub(crate) fn runs(environment: &Arc<dyn Environment>, process: u64) -> bool {
    environment.get_process(process).is_some()
}

pub(crate) async fn ended(environment: &Arc<dyn Environment>, process: u64) {
    /// Downwards, far from the ids of processes.
    static NEXT_ID: AtomicU64 = AtomicU64::new(u64::MAX);

    let Some(target) = environment.get_process(process) else { return };
    let id = NEXT_ID.fetch_sub(1, Ordering::Relaxed);
    let (alive, end) = oneshot::channel();
    target.send(Signal::Monitor(Arc::new(Monitor { id, _alive: alive })));
    let _monitored = Monitored(target, id);
    // A signal that was sent while the process ended may never be dropped.
    if runs(environment, process) {
        let _ = end.await;
    }
}
