//! Recognises the restart of a supervised process.
//!
//! A supervisor of lunatic-rs is linked to its children. When one has ended, it removes the name of
//! the child, whoever has it, and expects to spawn the next child under that name. So a process
//! counts as a supervisor if it spawns a linked process with a name.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

use lunatic_process::env::Environment;

use super::{ends::ended, turns::Key};
use crate::lease::now;

/// Names that are remembered for one process. A supervisor of lunatic-rs has up to 13 children.
const FORMER_MAX: usize = 4096;
/// A spawn is a restart if it follows the removal of the name within this time.
const RESTART: Duration = Duration::from_secs(5);

/// By environment and process.
#[derive(Default)]
pub(crate) struct Supervisors(Mutex<HashMap<(u64, u64), Supervisor>>);

#[derive(Default)]
struct Supervisor {
    /// Names that its processes do not have any more, and that it has not removed yet.
    former: VecDeque<String>,
    /// The name that it has removed last, and when.
    removed: Option<(String, Duration)>,
    /// When it last removed or spawned a child during a restart.
    active: Duration,
    /// The child that it has restarted last. It may still wait for the `init` of that child.
    last_child: u64,
}

impl Supervisors {
    /// The next removal of the name by this process is a cleanup, and must not hit a successor.
    pub fn note_loss(&'static self, environment: &Arc<dyn Environment>, process: u64, key: &Key) {
        self.change(environment, process, |supervisor| {
            if supervisor.former.len() == FORMER_MAX {
                supervisor.former.pop_front();
            }
            supervisor.former.push_back(key.1.clone());
        });
    }

    /// Whether `note_loss` was called for this name since the last call.
    pub fn take_loss(&self, process: u64, (env, name): &Key) -> bool {
        let mut all = self.0.lock().unwrap();
        let Some(Supervisor { former, .. }) = all.get_mut(&(*env, process)) else { return false };
        let before = former.len();
        former.retain(|other| other != name);
        former.len() < before
    }

    pub fn note_cleanup(
        &'static self,
        environment: &Arc<dyn Environment>,
        process: u64,
        key: &Key,
    ) {
        self.change(environment, process, |supervisor| {
            (supervisor.removed, supervisor.active) = (Some((key.1.clone(), now())), now());
        });
    }

    /// Whether the process has just cleaned up this name.
    pub fn take_restart(&self, process: u64, (env, name): &Key) -> bool {
        let mut all = self.0.lock().unwrap();
        let removed = all.get_mut(&(*env, process)).and_then(|s| s.removed.take());
        removed.is_some_and(|(removed, time)| removed == *name && now() - time < RESTART)
    }

    pub fn note_restart(
        &'static self,
        environment: &Arc<dyn Environment>,
        process: u64,
        child: u64,
    ) {
        self.change(environment, process, |supervisor| {
            supervisor.active = now();
            supervisor.last_child = child;
        });
    }

    /// Whether the supervisor may be unable to continue a restart while `other` waits.
    pub fn may_wait_for(&self, env: u64, process: u64, other: u64) -> bool {
        let all = self.0.lock().unwrap();
        other == process || all.get(&(env, process)).is_some_and(|s| s.last_child == other)
    }

    pub fn last_active(&self, env: u64, process: u64) -> Duration {
        self.0.lock().unwrap().get(&(env, process)).map_or(Duration::ZERO, |s| s.active)
    }

    /// The record ends with the process.
    fn change(
        &'static self,
        environment: &Arc<dyn Environment>,
        process: u64,
        change: impl FnOnce(&mut Supervisor),
    ) {
        let key = (environment.id(), process);
        change(self.0.lock().unwrap().entry(key).or_insert_with(|| {
            let environment = environment.clone();
            tokio::spawn(async move {
                ended(&environment, process).await;
                self.0.lock().unwrap().remove(&key);
            });
            Supervisor::default()
        }));
    }
}
