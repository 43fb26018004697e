//! The place of a standby in the queue of a lock, unless `CALLSIGN_SINGLETONS` is `names`.
//!
//! A child queues once, and stays until it gets the lock or ends. If it left and queued again, a
//! late copy of its release could end its lock.
//!
//! For example, a process on node 1 holds the lock `counter`, and a supervisor on node 2 starts a
//! child with that name. The child becomes a standby (`standby.rs`), which takes these steps:
//!
//! 1. `Place::new` asks for a ticket for the child. The standby waits in `Place::turn`, and
//!    forwards the child's messages to the holder meanwhile.
//! 2. The holder ends, and the cluster grants the lock to a process on node 3, which queued
//!    earlier. The child keeps its place and its ticket.
//! 3. That process ends too, and the child gets the lock with the fencing token 19. `Place::turn`
//!    returns `Turn::Leads(19)`.
//! 4. `Place::accept` records the name in the node's keeper, and calls `singleton::protect`. That
//!    starts a task which finds the existing ticket, and is responsible for its release from then
//!    on. So the `Place` is dropped without a release, and the child begins.
//!
//! If the supervisor stops the child during the wait, the `Place` is dropped and releases the
//! ticket. It also does so if the lock is lost before step 4 is complete. The child then never
//! runs.

use anyhow::Result;

use super::{keeper::Origin, shared::Shared, singleton, turns::Key};
use crate::{
    bid::Candidate,
    callsign::Holder,
    lead::{Entrant, Turn},
    lease::now,
    marks::Marks,
};

/// Dropping it releases the ticket, unless the child may begin.
pub(crate) struct Place<'a> {
    names: &'a Shared,
    candidate: Candidate,
    marks: Marks,
    entrant: Entrant,
    may_begin: bool,
}

impl<'a> Place<'a> {
    /// The caller of `names` is the parent of the process.
    pub fn new(names: &'a Shared, key: &Key, process: Holder, marks: Marks) -> Self {
        let candidate = Candidate { env: key.0, name: key.1.clone(), process };
        let entrant = names.node.locks().enter_with(&candidate, marks);
        Self { names, candidate, marks, entrant, may_begin: false }
    }

    pub async fn turn(&mut self) -> Turn {
        self.entrant.turn().await
    }

    /// Makes the child a singleton with the granted lock. False: as for `singleton::protect`.
    pub async fn accept(mut self, token: u64) -> Result<bool> {
        let node = self.names.node;
        let key = (self.candidate.env, self.candidate.name.clone());
        let process = self.candidate.process.process;
        let kept = self.names.kept(process, Origin::Supervised, token, now());
        let turn = node.keeper.turns.take(&key).await;
        node.keeper.keep(node, &turn, kept);
        drop(turn);
        self.may_begin = singleton::protect(self.names, &key, process, self.marks).await?;
        Ok(self.may_begin)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if !self.may_begin {
            self.names.node.locks().release(&self.candidate);
        }
    }
}
