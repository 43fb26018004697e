//! What the node remembers about the children of a process.
//!
//! A supervisor of lunatic-rs shuts down the siblings of a failed child, and starts all of them
//! again. It panics if a link then reports that one of the former siblings has failed too. So the
//! failure of a child is not reported after its parent has shut it down.
//!
//! Memory: a record and a task for each running process that has spawned another one.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::{
        atomic::{AtomicBool, Ordering},
        Arc, Mutex,
    },
};

use lunatic_process::{env::Environment, DeathReason, Process, Signal};

use super::ends::ended;

/// Each send without a tag looks for a family, so there are several locks.
const SHARDS: usize = 64;

/// By environment and parent.
type Shard = Mutex<BTreeMap<(u64, u64), Arc<Family>>>;

static FAMILIES: [Shard; SHARDS] = [const { Mutex::new(BTreeMap::new()) }; SHARDS];

#[derive(Default)]
pub(crate) struct Family(Mutex<Children>);

#[derive(Default)]
struct Children {
    /// The last child, until the parent sends its next message.
    newest: Option<Arc<Birth>>,
    /// For each child with a link or in `failures`: whether the parent has shut it down.
    dismissed: HashMap<u64, bool>,
    /// The children whose failure the parent has not received yet, with the tags of their links.
    failures: VecDeque<(u64, Option<i64>)>,
}

#[derive(Default)]
pub(crate) struct Birth {
    /// `None`: the child runs on another node.
    pub child: Option<u64>,
    pub is_linked: bool,
    /// Whether the child is known to be an `AbstractProcess`.
    pub is_abstract: AtomicBool,
}

/// The parent, as the link of a child sees it.
struct Link {
    family: Arc<Family>,
    parent: Arc<dyn Process>,
    child: u64,
    has_failed: AtomicBool,
}

fn shard(parent: u64) -> &'static Shard {
    &FAMILIES[parent as usize % SHARDS]
}

impl Family {
    pub fn find(env: u64, parent: u64) -> Option<Arc<Self>> {
        shard(parent).lock().unwrap().get(&(env, parent)).cloned()
    }

    /// Creates the record if there is none. It ends with the parent.
    pub fn of(environment: Arc<dyn Environment>, parent: u64) -> Arc<Self> {
        let key = (environment.id(), parent);
        let create = || {
            tokio::spawn(async move {
                ended(&environment, parent).await;
                shard(parent).lock().unwrap().remove(&key);
            });
            Arc::default()
        };
        shard(parent).lock().unwrap().entry(key).or_insert_with(create).clone()
    }

    pub fn note_birth(&self, birth: Arc<Birth>) {
        self.0.lock().unwrap().newest = Some(birth);
    }

    pub fn take_birth(&self) -> Option<Arc<Birth>> {
        self.0.lock().unwrap().newest.take()
    }

    /// Returns what the child has to be linked to.
    pub fn link(self: Arc<Self>, parent: Arc<dyn Process>, child: u64) -> Arc<dyn Process> {
        self.0.lock().unwrap().dismissed.insert(child, false);
        Arc::new(Link { family: self, parent, child, has_failed: AtomicBool::new(false) })
    }

    /// Notes that the parent shuts this process down. False: it is not a linked child.
    pub fn dismiss(&self, child: u64) -> bool {
        let mut children = self.0.lock().unwrap();
        let Some(is_dismissed) = children.dismissed.get_mut(&child) else { return false };
        *is_dismissed = true;
        true
    }

    /// Forgets the oldest failure with this tag. True: the parent has shut that child down.
    pub fn take_failure(&self, tag: Option<i64>) -> bool {
        let mut children = self.0.lock().unwrap();
        let at = children.failures.iter().position(|failure| failure.1 == tag);
        let Some((child, _)) = at.and_then(|at| children.failures.remove(at)) else { return false };
        children.dismissed.remove(&child) == Some(true)
    }
}

impl Process for Link {
    fn id(&self) -> u64 {
        self.parent.id()
    }

    fn send(&self, signal: Signal) {
        // Locked during the send, so that `failures` has the order of the mailbox.
        let mut children = self.family.0.lock().unwrap();
        if let Signal::LinkDied(_, tag, DeathReason::Failure) = signal {
            children.failures.push_back((self.child, tag));
            self.has_failed.store(true, Ordering::Relaxed);
        }
        self.parent.send(signal);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if !*self.has_failed.get_mut() {
            self.family.0.lock().unwrap().dismissed.remove(&self.child);
        }
    }
}
