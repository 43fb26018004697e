//! A lock for each shared name, so that this node makes one change of it at a time.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use tokio::sync::{Mutex as Lock, OwnedMutexGuard};

/// The environment, and the name in callsign.
pub(crate) type Key = (u64, String);

#[derive(Default)]
pub(crate) struct Turns(Mutex<HashMap<Key, Queue>>);

#[derive(Default)]
struct Queue {
    lock: Arc<Lock<()>>,
    /// Those who have the turn or wait for it.
    users: usize,
}

pub(crate) struct Turn {
    turns: &'static Turns,
    pub key: Key,
    guard: Option<OwnedMutexGuard<()>>,
}

impl Turns {
    pub async fn take(&'static self, key: &Key) -> Turn {
        let lock = {
            let mut locks = self.0.lock().unwrap();
            let Queue { lock, users } = locks.entry(key.clone()).or_default();
            *users += 1;
            lock.clone()
        };
        let mut turn = Turn { turns: self, key: key.clone(), guard: None };
        turn.guard = Some(lock.lock_owned().await);
        turn
    }

    /// The names that are being changed.
    pub fn keys(&self) -> Vec<Key> {
        self.0.lock().unwrap().keys().cloned().collect()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut locks = self.turns.0.lock().unwrap();
        match locks.get_mut(&self.key) {
            Some(Queue { users, .. }) if *users > 1 => *users -= 1,
            _ => drop(locks.remove(&self.key)),
        }
    }
}
