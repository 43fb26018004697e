//! Ends the node on SIGINT, SIGTERM or a failure: first its processes stop, then their names end.

use std::{
    process::exit,
    sync::{mpsc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use anyhow::{ensure, Result};
use signal_hook::{
    consts::{SIGINT, SIGTERM},
    iterator::{self, Signals},
};
use tokio::runtime::{Builder, Handle};

use crate::{callsign::Callsign, ending::Outcome, lead::Locks};

/// For all threads to stop. One may be busy with compiling a module.
const HALT: Duration = Duration::from_secs(2);

/// Closing it ends the wait for a signal.
static SIGNALS: OnceLock<iterator::Handle> = OnceLock::new();

/// `callsign` must have no connections yet: they would belong to the threads that are stopped.
pub(crate) fn on_signals(callsign: Callsign, locks: &'static Locks) -> Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    SIGNALS.get_or_init(|| signals.handle());
    let (guests, own) = (Handle::current(), Builder::new_current_thread().enable_all().build()?);
    thread::Builder::new().name("stop".into()).spawn(move || {
        let signal = signals.forever().next();
        halt(&guests);
        let outcome = if signal.is_some() { Outcome::Stopped } else { Outcome::NodeFailed };
        own.block_on(locks.end_all(&callsign, outcome));
        if let Err(error) = own.block_on(leave(&callsign, locks)) {
            log::error!("the names of this node stay until its lease ends: {error:#}");
        }
        exit(if signal.is_some() { 0 } else { 1 })
    })?;
    Ok(())
}

/// Ends the node as a signal does, but with exit status 1.
pub(crate) fn with_failure() {
    match SIGNALS.get() {
        Some(signals) => signals.close(),
        None => exit(1), // the control server is not callsign, so there are no shared names
    }
}

async fn leave(callsign: &Callsign, locks: &Locks) -> Result<()> {
    let may_revoke = locks.prepare_to_leave(callsign).await;
    ensure!(may_revoke, "another client has locks with the id of this node");
    callsign.leave().await
}

/// Blocks every thread that runs processes. Otherwise a singleton would still work while another
/// node starts the next one.
fn halt(guests: &Handle) {
    let (threads, deadline) = (guests.metrics().num_workers(), Instant::now() + HALT);
    let (blocks, blocked) = mpsc::channel();
    for _ in 0..threads {
        let blocks = blocks.clone();
        guests.spawn(async move {
            let _ = blocks.send(());
            loop {
                thread::park();
            }
        });
    }
    for _ in 0..threads {
        let _ = blocked.recv_timeout(deadline.saturating_duration_since(Instant::now()));
    }
}
