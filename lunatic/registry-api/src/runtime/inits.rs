//! Follows the `init` of a singleton with a lock.
//!
//! lunatic-rs runs `init` in the first `lunatic::trap::catch` of a process, and sends the result to
//! the parent. After a success, the process then receives its messages. After a panic or an error,
//! it ends normally. These steps are the same for all serializers.
//!
//! ```text
//! Unbegun --catch--> Runs --catch returns--> Returned --receive--> Succeeded
//! ```

use std::{
    collections::BTreeMap,
    sync::{
        atomic::{AtomicBool, Ordering},
        Mutex,
    },
};

use tokio::sync::watch;

use super::ends::End;
use crate::ending::Outcome;

/// Each receive looks for a record, so there are several locks.
const SHARDS: usize = 64;

/// By environment and process.
type Shard = Mutex<BTreeMap<(u64, u64), watch::Sender<Stage>>>;

static INITS: [Shard; SHARDS] = [const { Mutex::new(BTreeMap::new()) }; SHARDS];
/// False without the patches: `catch` and `receive` are then those of lunatic.
static HAS_HOOKS: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unbegun,
    Runs,
    Returned,
    Succeeded,
}

/// Dropping it ends the record.
pub(crate) struct Init {
    env: u64,
    process: u64,
    stage: watch::Receiver<Stage>,
}

impl Init {
    /// Call it before the first step of the process.
    pub fn follow(env: u64, process: u64) -> Self {
        let (sender, stage) = watch::channel(Stage::Unbegun);
        shard(process).lock().unwrap().insert((env, process), sender);
        Self { env, process, stage }
    }

    /// Never returns if `init` fails.
    pub async fn succeeded(&self) {
        // The sender lives as long as `self`.
        let _ = self.stage.clone().wait_for(|stage| *stage == Stage::Succeeded).await;
    }
}

impl Drop for Init {
    fn drop(&mut self) {
        shard(self.process).lock().unwrap().remove(&(self.env, self.process));
    }
}

fn shard(process: u64) -> &'static Shard {
    &INITS[process as usize % SHARDS]
}

/// False: the process has no record, or is in another stage.
fn advance(env: u64, process: u64, from: Stage, to: Stage) -> bool {
    let inits = shard(process).lock().unwrap();
    let Some(stage) = inits.get(&(env, process)) else { return false };
    if *stage.borrow() != from {
        return false;
    }
    stage.send_replace(to);
    true
}

pub(crate) fn note_hooks() {
    HAS_HOOKS.store(true, Ordering::Relaxed);
}

/// Whether the node sees the `init` of a process that lunatic-rs spawns with this name.
pub(crate) fn is_visible(name: &str) -> bool {
    let is_abstract = name.split('/').nth(2) == Some("ProcessRef");
    is_abstract && HAS_HOOKS.load(Ordering::Relaxed)
}

/// True: this call runs `init`, so `on_return` must follow.
pub(crate) fn on_catch(env: u64, process: u64) -> bool {
    advance(env, process, Stage::Unbegun, Stage::Runs)
}

pub(crate) fn on_return(env: u64, process: u64) {
    advance(env, process, Stage::Runs, Stage::Returned);
}

pub(crate) fn on_receive(env: u64, process: u64) {
    advance(env, process, Stage::Returned, Stage::Succeeded);
}

/// Of a process that has ended.
pub(crate) fn outcome(env: u64, process: u64, end: End) -> Outcome {
    let inits = shard(process).lock().unwrap();
    let stage = inits.get(&(env, process)).map(|stage| *stage.borrow());
    if stage == Some(Stage::Returned) {
        return Outcome::InitFailed;
    }
    end.outcome()
}
