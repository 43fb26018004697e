//! A supervised child that waits for its name, while its supervisor continues: `CALLSIGN_STANDBY`.
//!
//! The child exists, but runs no code. Its parent is told that it has started, and a stand-in
//! forwards its messages to the holder of the name. When the child gets the name, it begins with the
//! arguments of that start. It keeps its id, so the supervisor sees no restart.
//!
//! Unless `CALLSIGN_SINGLETONS` is `names`, the child queues if the holder has a lock, or the name
//! is paused. Otherwise it claims the name when that is free, because a grant after a plain entry
//! would wait for one lease.

use std::{
    collections::HashMap,
    convert::Infallible,
    future::pending,
    sync::{Arc, Mutex},
};

use anyhow::{ensure, Result};
use lunatic_process::{
    env::Environment,
    message::{DataMessage, Message},
    Process, Signal, WasmProcess,
};
use tokio::{
    sync::mpsc::unbounded_channel,
    task::yield_now,
    time::{sleep, timeout},
};

use super::{
    child::Child,
    ends::{ended, observe, End},
    handshake::Serializer,
    keeper::{Guard, Origin, GRACE_MAX},
    node::{control, Node},
    peers::Response,
    queue::Place,
    shared::{probe, to_the_end, Shared, PAUSE, SILENCE},
    singleton,
    spawn::{acquire, register, Obstacle},
    stand_in::{Mode, StandIn},
    turns::Key,
};
use crate::{
    attempts::PAUSE_MAX,
    callsign::{Holder, OnPause, NAME_WAIT},
    lead::Turn,
    marks::Marks,
    scope::as_written,
};

/// The children of this node that wait.
#[derive(Default)]
pub(crate) struct Standbys {
    /// By environment and process: the holder that it has seen last.
    holders: Mutex<HashMap<(u64, u64), Holder>>,
    /// How many wait for a name.
    counts: Mutex<HashMap<Key, usize>>,
}

/// What the node knows about the code of a child.
pub(crate) struct Kind {
    pub serializer: Serializer,
    pub marks: Marks,
}

struct Standby {
    /// Their caller is the parent.
    names: Shared,
    key: Key,
    serializer: Serializer,
    marks: Marks,
    stand_in: Arc<StandIn>,
}

impl Standbys {
    /// The process that this one stands in for.
    pub fn holder_for(&self, env: u64, process: u64) -> Option<Holder> {
        self.holders.lock().unwrap().get(&(env, process)).copied()
    }

    pub fn waits_for(&self, key: &Key) -> bool {
        self.counts.lock().unwrap().contains_key(key)
    }

    fn add(&self, key: &Key) {
        *self.counts.lock().unwrap().entry(key.clone()).or_default() += 1;
    }

    fn remove(&self, key: &Key, process: u64) {
        self.holders.lock().unwrap().remove(&(key.0, process));
        self.subtract(key);
    }

    fn subtract(&self, key: &Key) {
        let mut counts = self.counts.lock().unwrap();
        match counts.get_mut(key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(key)),
        }
    }
}

/// Makes lookups wait as for a standby, while a supervisor replaces a singleton that was killed.
pub(crate) fn expect_restart(node: &'static Node, key: Key) {
    node.standbys.add(&key);
    tokio::spawn(async move {
        // The supervisor cannot continue before callsign responds.
        let _ = node.callsign.get(key.0, &key.1).await;
        sleep(GRACE_MAX).await;
        node.standbys.subtract(&key);
    });
}

/// Makes a new child of the caller wait until the obstacle is gone.
pub(crate) fn start(names: &Shared, key: Key, child: Child, kind: Kind, obstacle: Obstacle) {
    let Kind { serializer, marks } = kind;
    let Shared { node, environment, caller } = names;
    // A supervisor removes the name of an ended child, which must not affect the holder.
    node.keeper.supervisors.note_loss(environment, *caller, &key);
    node.standbys.add(&key);
    let parent = Holder { node: node.id, process: *caller };
    let stand_in = StandIn::install(&child, environment, parent, serializer);
    let parent_failed = failure(environment, *caller);
    let standby = Standby { names: names.clone(), key, serializer, marks, stand_in };
    tokio::spawn(standby.run(child, obstacle, parent_failed));
}

/// Never returns if the process ends normally, because its linked children continue then.
fn failure(environment: &Arc<dyn Environment>, process: u64) -> impl Future<Output = ()> + use<> {
    let end = observe(environment, process);
    async {
        if end.await == End::Normal {
            pending().await
        }
    }
}

impl Standby {
    async fn run(self, child: Child, obstacle: Obstacle, parent_failed: impl Future<Output = ()>) {
        let outcome = tokio::select! {
            outcome = self.wait_for_name(obstacle) => outcome,
            () = parent_failed => Ok(None),
        };
        self.names.node.standbys.remove(&self.key, child.id());
        let result = match outcome {
            Ok(Some(arguments)) => self.take_over(child, arguments).await,
            Ok(None) if self.stand_in.mode() == Mode::Stopped => return drop(child),
            Ok(None) => return child.fail(),
            Err(error) => {
                child.fail();
                Err(error)
            }
        };
        if let Err(error) = result {
            // A supervisor does not survive a child that fails to start.
            let name = as_written(&self.key.1);
            log::error!("the standby for '{name}' has failed, so its parent is killed: {error:#}");
            self.names.environment.send(self.names.caller, Signal::Kill);
        }
    }

    /// Returns the first message of the child once it has the name. `None`: it was dismissed, or
    /// has lost the name before it could begin.
    async fn wait_for_name(&self, mut obstacle: Obstacle) -> Result<Option<DataMessage>> {
        let Self { names, key, stand_in, .. } = self;
        let arguments = stand_in.arguments().await?;
        self.stand_in_for(obstacle);
        stand_in.tell_parent(self.serializer.started(&arguments.buffer)?);
        let mut may_queue = names.node.guard_for(key) == Guard::Locking;
        loop {
            let queues = tokio::select! {
                result = self.wait_behind(obstacle, may_queue) => result?,
                () = stand_in.dismissed() => return Ok(None),
            };
            if queues {
                if let Some(may_begin) = self.queue(obstacle).await? {
                    return Ok(may_begin.then_some(arguments));
                }
                may_queue = false;
            }
            stand_in.set_mode(Mode::Keeps);
            if stand_in.mode() != Mode::Keeps {
                return Ok(None);
            }
            if let Obstacle::Holder(holder) = obstacle {
                let _ = timeout(GRACE_MAX, self.yield_to(holder)).await;
            }
            let Some(next) = self.compete().await? else {
                let may_begin = singleton::protect(names, key, stand_in.id(), self.marks).await?;
                return Ok(may_begin.then_some(arguments));
            };
            // A ticket that seemed refused was granted, and is about to be released.
            if next == Obstacle::Holder(self.child()) {
                return Ok(None);
            }
            obstacle = next;
            self.stand_in_for(obstacle);
        }
    }

    /// True: the child has to queue. False: the obstacle may be gone.
    async fn wait_behind(&self, obstacle: Obstacle, may_queue: bool) -> Result<bool> {
        let (callsign, (env, name)) = (&self.names.node.callsign, &self.key);
        let Obstacle::Holder(holder) = obstacle else {
            while !may_queue && callsign.is_paused(*env, name).await? {
                sleep(PAUSE_MAX).await;
            }
            return Ok(may_queue);
        };
        if may_queue {
            return callsign.wait_for_lock(*env, name, holder).await;
        }
        callsign.wait_for_end(*env, name, holder).await?;
        Ok(false)
    }

    /// Waits for the lock, and returns whether the child may begin. `None`: it gets no ticket.
    async fn queue(&self, obstacle: Obstacle) -> Result<Option<bool>> {
        let holder = obstacle.holder();
        self.stand_in.set_mode(holder.map_or(Mode::Paused, Mode::Queues));
        let mut place = Place::new(&self.names, &self.key, self.child(), self.marks);
        let turn = tokio::select! {
            biased;
            () = self.stand_in.dismissed() => return Ok(Some(false)),
            turn = place.turn() => turn,
            Err(error) = self.follow_holders(holder) => return Err(error),
        };
        self.forget_holder();
        self.stand_in.set_mode(Mode::Keeps);
        match turn {
            Turn::Leads(token) if self.stand_in.mode() == Mode::Keeps => {
                place.accept(token).await.map(Some)
            }
            Turn::Leads(_) | Turn::Lost(_) => Ok(Some(false)),
            Turn::Refused(why) => {
                log::warn!("the standby for '{}' cannot queue: {why}", as_written(&self.key.1));
                Ok(None)
            }
        }
    }

    /// Stands in for one holder after the other, while the child is in the queue.
    async fn follow_holders(&self, first: Option<Holder>) -> Result<Infallible> {
        let (callsign, (env, name)) = (&self.names.node.callsign, &self.key);
        let mut found = first;
        loop {
            if let Some(holder) = found {
                tokio::select! {
                    result = callsign.wait_for_end(*env, name, holder) => result?,
                    () = self.relay_to(holder), if holder != self.child() => {}
                }
                self.forget_holder();
            }
            found = callsign.wait(*env, name, NAME_WAIT).await?;
        }
    }

    /// Other nodes may learn of the grant before this one, and send to the child. So a message is
    /// forwarded only if the holder still runs after its arrival. Never returns.
    async fn relay_to(&self, holder: Holder) {
        self.note_holder(holder);
        self.stand_in.set_mode(Mode::Queues(holder));
        loop {
            let count = self.stand_in.wait_for_messages().await;
            match probe(self.names.node, &self.names.environment, holder).await {
                Response::Done | Response::Unsupported => self.stand_in.forward_kept(count),
                _ => sleep(PAUSE).await,
            }
            // The probe of a process of this node does not wait.
            yield_now().await;
        }
    }

    /// Waits while the former holder runs without the name. Its node is about to kill it, or after
    /// a restore to register it again.
    async fn yield_to(&self, holder: Holder) -> Result<()> {
        let Shared { node, environment, .. } = &self.names;
        // A probe of a dead node would delay the failover.
        if let Some(control) = control() {
            control.refresh_nodes().await?;
            if !control.node_ids().contains(&holder.node) {
                return Ok(());
            }
        }
        while timeout(SILENCE, probe(node, environment, holder)).await? == Response::Done {
            if node.callsign.get(self.key.0, &self.key.1).await? == Some(holder) {
                break;
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    fn child(&self) -> Holder {
        Holder { node: self.names.node.id, process: self.stand_in.id() }
    }

    fn forget_holder(&self) {
        let holders = &self.names.node.standbys.holders;
        holders.lock().unwrap().remove(&(self.key.0, self.stand_in.id()));
    }

    fn note_holder(&self, holder: Holder) {
        let holders = &self.names.node.standbys.holders;
        holders.lock().unwrap().insert((self.key.0, self.stand_in.id()), holder);
    }

    fn stand_in_for(&self, obstacle: Obstacle) {
        let Obstacle::Holder(holder) = obstacle else {
            return self.stand_in.set_mode(Mode::Paused);
        };
        self.note_holder(holder);
        self.stand_in.set_mode(Mode::Forwards(holder));
    }

    /// `None`: the child has got the name.
    async fn compete(&self) -> Result<Option<Obstacle>> {
        let (names, process) = (&self.names, self.stand_in.id());
        // Lookups find the child before its registration returns. Links must then reach it, and
        // not the former holder.
        self.forget_holder();
        loop {
            let right = match acquire(names, &self.key, OnPause::Return).await? {
                Ok(right) => right,
                Err(obstacle) => return Ok(Some(obstacle)),
            };
            if to_the_end(register(names.clone(), right, process, Origin::Supervised)).await? {
                return Ok(None);
            }
        }
    }

    /// Runs the child, and receives the result of its `init` in place of the parent.
    async fn take_over(&self, child: Child, mut arguments: DataMessage) -> Result<()> {
        let Shared { node, environment, caller } = &self.names;
        let success = self.serializer.started(&arguments.buffer)?.buffer;
        let parent = Holder { node: node.id, process: *caller };
        let receiver = Holder { node: node.id, process: environment.get_next_process_id() };
        self.serializer.redirect(&mut arguments.buffer, parent, receiver)?;

        let (sender, mut replies) = unbounded_channel();
        let mailbox = Arc::new(WasmProcess::new(receiver.process, sender));
        environment.add_process(receiver.process, mailbox);
        log::warn!("the standby for '{}' takes over", as_written(&self.key.1));
        child.process.send(Signal::Message(Message::Data(arguments)));
        self.stand_in.set_mode(Mode::Runs);
        child.run();

        let reply = tokio::select! {
            reply = replies.recv() => reply,
            () = ended(environment, self.stand_in.id()) => replies.try_recv().ok(),
        };
        environment.remove_process(receiver.process);
        // Without a reply the child was killed, which its link reports.
        if let Some(Signal::Message(Message::Data(reply))) = reply {
            ensure!(reply.buffer == success, "its init has panicked or returned an error");
        }
        Ok(())
    }
}
