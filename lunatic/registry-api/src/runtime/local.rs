//! Names that never leave this node.
//!
//! On a node that joined through callsign, they belong to an environment and end with their
//! processes. Elsewhere they belong to one process tree and stay, as in lunatic itself.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use lunatic_process::env::Environment;
use tokio::{
    sync::{RwLock, RwLockWriteGuard},
    time::sleep,
};

use super::{
    ends::{ended, runs},
    keeper::GRACE,
};
use crate::callsign::Holder;

/// How often a local name that a process waits for is looked up.
pub(crate) const LOCAL_PAUSE: Duration = Duration::from_millis(20);

/// The type is lunatic's.
type Table = HashMap<String, (u64, u64)>;

#[derive(Clone)]
pub(crate) struct Local {
    table: Arc<RwLock<Table>>,
    holders: Option<Arc<Holders>>,
}

/// The processes of this node that have names.
struct Holders {
    node: u64,
    environment: Arc<dyn Environment>,
    names: Mutex<HashMap<u64, HashSet<String>>>,
    /// By name. A record stays for `GRACE` after its child has ended.
    supervised: Mutex<HashMap<String, Supervised>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Supervised {
    child: u64,
    supervisor: u64,
}

/// Excludes all other users of the names.
pub(crate) struct Locked<'a> {
    local: &'a Local,
    table: RwLockWriteGuard<'a, Table>,
}

impl Local {
    pub fn of_tree(table: Arc<RwLock<Table>>) -> Self {
        Self { table, holders: None }
    }

    pub fn of_node(node: u64, environment: Arc<dyn Environment>) -> Self {
        let holders =
            Holders { node, environment, names: Mutex::default(), supervised: Mutex::default() };
        Self { table: Arc::default(), holders: Some(Arc::new(holders)) }
    }

    pub async fn lock(&self) -> Locked<'_> {
        Locked { local: self, table: self.table.write().await }
    }

    pub async fn get(&self, name: &str) -> Option<Holder> {
        self.table.read().await.get(name).map(holder)
    }

    /// `None`: the name was not registered within this time.
    pub async fn wait(&self, name: &str, time: Duration, caller: u64) -> Option<Holder> {
        let began = Instant::now();
        loop {
            let table = self.table.read().await;
            let found = table.get(name).map(holder);
            if found.is_some() {
                return found;
            }
            if began.elapsed() >= time && !self.is_restarted(name, caller) {
                return None;
            }
            drop(table);
            sleep(LOCAL_PAUSE).await;
        }
    }

    /// Whether the process with this name has just ended, and another process than the caller may
    /// restart it.
    fn is_restarted(&self, name: &str, caller: u64) -> bool {
        let Some(holders) = &self.holders else { return false };
        let record = holders.supervised.lock().unwrap().get(name).copied();
        let Some(Supervised { child, supervisor }) = record else { return false };
        let environment = &holders.environment;
        supervisor != caller && !runs(environment, child) && runs(environment, supervisor)
    }

    /// Registers the process if the name is free. Returns whether it has the name. The name does
    /// not end with the process.
    pub async fn take(&self, name: &str, wanted: Holder) -> bool {
        let mut table = self.table.write().await;
        holder(table.entry(name.into()).or_insert((wanted.node, wanted.process))) == wanted
    }

    pub async fn remove_from(&self, name: &str, process: Holder) {
        let mut names = self.lock().await;
        if names.get(name) == Some(process) {
            names.remove(name);
        }
    }

    pub async fn remove_process(&self, process: Holder) {
        self.table.write().await.retain(|_, entry| holder(entry) != process);
    }

    /// In the order of their names.
    pub async fn members(&self, group: &str) -> Vec<Holder> {
        let (table, prefix) = (self.table.read().await, format!("{group}/"));
        let mut members: Vec<_> = table.iter().filter(|(n, _)| n.starts_with(&prefix)).collect();
        members.sort();
        members.into_iter().map(|(_, entry)| holder(entry)).collect()
    }

    async fn end_with_process(self, holders: Arc<Holders>, process: Holder) {
        ended(&holders.environment, process.process).await;
        let mut table = self.table.write().await;
        let names = holders.names.lock().unwrap().remove(&process.process);
        for name in names.unwrap_or_default() {
            if table.get(&name).map(holder) == Some(process) {
                table.remove(&name);
            }
        }
    }
}

impl Locked<'_> {
    pub fn get(&self, name: &str) -> Option<Holder> {
        self.table.get(name).map(holder)
    }

    pub fn put(&mut self, name: &str, process: Holder) {
        self.remove(name);
        self.table.insert(name.into(), (process.node, process.process));
        let Some(holders) = &self.local.holders else { return };
        if holders.node == process.node && runs(&holders.environment, process.process) {
            let watch = || {
                tokio::spawn(self.local.clone().end_with_process(holders.clone(), process));
                HashSet::new()
            };
            let mut names = holders.names.lock().unwrap();
            names.entry(process.process).or_insert_with(watch).insert(name.into());
        }
    }

    /// Makes lookups of the name wait for the restart of this child.
    pub fn note_supervisor(&self, name: &str, child: u64, supervisor: u64) {
        let Some(holders) = self.local.holders.clone() else { return };
        let (name, record) = (name.to_owned(), Supervised { child, supervisor });
        holders.supervised.lock().unwrap().insert(name.clone(), record);
        tokio::spawn(async move {
            ended(&holders.environment, child).await;
            sleep(GRACE).await;
            let mut supervised = holders.supervised.lock().unwrap();
            if supervised.get(&name) == Some(&record) {
                supervised.remove(&name);
            }
        });
    }

    pub fn remove(&mut self, name: &str) {
        let (Some(entry), Some(holders)) = (self.table.remove(name), &self.local.holders) else {
            return;
        };
        if let Some(names) = holders.names.lock().unwrap().get_mut(&holder(&entry).process) {
            names.remove(name);
        }
    }
}

fn holder(&(node, process): &(u64, u64)) -> Holder {
    Holder { node, process }
}
