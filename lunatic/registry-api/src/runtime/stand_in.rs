//! Receives the signals of a child that has not begun, because another process has its name.

use std::{
    mem::take,
    sync::{Arc, Mutex},
};

use anyhow::{bail, Result};
use lunatic_process::{
    env::Environment,
    message::{DataMessage, Message},
    Process, Signal,
};
use tokio::sync::Notify;

use super::{child::Child, handshake::Serializer, remote::Delivery};
use crate::callsign::Holder;

pub(crate) struct StandIn {
    child: Arc<dyn Process>,
    env: u64,
    parent: Holder,
    /// The environment may be locked while it delivers a signal, so it cannot be asked for this.
    parent_mailbox: Arc<dyn Process>,
    serializer: Serializer,
    state: Mutex<State>,
    changed: Notify,
    /// A message was kept in the mode `Queues`.
    arrived: Notify,
}

struct State {
    mode: Mode,
    kept: Vec<Message>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The holder of the name is not decided. Messages wait.
    Keeps,
    Forwards(Holder),
    /// The child may get the lock of this holder at any time. Messages wait for `forward_kept`.
    Queues(Holder),
    /// The name is paused. Messages wait for the next holder, except a shutdown by the parent.
    Paused,
    /// The child has begun, and gets its messages.
    Runs,
    /// The parent has shut the child down. The holder continues.
    Stopped,
    Killed,
}

impl StandIn {
    /// Takes the place of the child in the environment.
    pub fn install(
        child: &Child,
        environment: &Arc<dyn Environment>,
        parent: Holder,
        serializer: Serializer,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            child: child.process.clone(),
            env: environment.id(),
            parent,
            parent_mailbox: child.parent.clone(),
            serializer,
            state: Mutex::new(State { mode: Mode::Keeps, kept: Vec::new() }),
            changed: Notify::new(),
            arrived: Notify::new(),
        });
        environment.add_process(this.id(), this.clone());
        this
    }

    pub fn mode(&self) -> Mode {
        self.state.lock().unwrap().mode
    }

    /// Has no effect after the child was stopped or killed.
    pub fn set_mode(&self, mode: Mode) {
        let mut state = self.state.lock().unwrap();
        if matches!(state.mode, Mode::Stopped | Mode::Killed) {
            return;
        }
        state.mode = mode;
        for message in take(&mut state.kept) {
            self.route(&mut state, message);
        }
        self.changed.notify_one();
    }

    /// Waits for the first message. Only the parent knows the child before it has got the reply.
    pub async fn arguments(&self) -> Result<DataMessage> {
        loop {
            match self.state.lock().unwrap().kept.pop() {
                Some(Message::Data(arguments)) => return Ok(arguments),
                Some(_) => bail!("the first message has no data"),
                None => {}
            }
            self.changed.notified().await;
        }
    }

    /// Returns when the child was stopped or killed.
    pub async fn dismissed(&self) {
        while !matches!(self.mode(), Mode::Stopped | Mode::Killed) {
            self.changed.notified().await;
        }
    }

    /// Waits until messages are kept in the mode `Queues`, and returns their number.
    pub async fn wait_for_messages(&self) -> usize {
        loop {
            let count = self.state.lock().unwrap().kept.len();
            if count > 0 {
                return count;
            }
            self.arrived.notified().await;
        }
    }

    /// Forwards the oldest messages. Has an effect only in the mode `Queues`.
    pub fn forward_kept(&self, count: usize) {
        self.forward_oldest(&mut self.state.lock().unwrap(), count);
    }

    fn forward_oldest(&self, state: &mut State, count: usize) {
        let Mode::Queues(holder) = state.mode else { return };
        let mut messages = take(&mut state.kept).into_iter();
        for message in messages.by_ref().take(count) {
            self.forward(state, holder, message);
        }
        state.kept = messages.collect();
    }

    fn is_shutdown(&self, message: &Message) -> bool {
        let Message::Data(data) = message else { return false };
        self.serializer.stopped(data, self.parent).is_some()
    }

    pub fn tell_parent(&self, reply: DataMessage) {
        self.parent_mailbox.send(Signal::Message(Message::Data(reply)));
    }

    fn route(&self, state: &mut State, message: Message) {
        match state.mode {
            Mode::Keeps => {
                state.kept.push(message);
                self.changed.notify_one();
            }
            Mode::Forwards(holder) => self.forward(state, holder, message),
            Mode::Queues(holder) if self.is_shutdown(&message) => {
                self.forward_oldest(state, usize::MAX);
                self.forward(state, holder, message);
            }
            Mode::Queues(_) => {
                state.kept.push(message);
                self.arrived.notify_one();
            }
            Mode::Paused => {
                if !self.stop_on_shutdown(state, &message) {
                    state.kept.push(message);
                }
            }
            Mode::Runs => self.child.send(Signal::Message(message)),
            Mode::Stopped | Mode::Killed => {}
        }
    }

    /// False: the message is not a shutdown by the parent.
    fn stop_on_shutdown(&self, state: &mut State, message: &Message) -> bool {
        let Message::Data(data) = message else { return false };
        let Some(reply) = self.serializer.stopped(data, self.parent) else { return false };
        state.mode = Mode::Stopped;
        self.changed.notify_one();
        self.tell_parent(reply);
        true
    }

    fn forward(&self, state: &mut State, holder: Holder, message: Message) {
        if !matches!(message, Message::Data(_)) || self.stop_on_shutdown(state, &message) {
            return;
        }
        match Delivery::new(self.env, holder, message) {
            Ok(delivery) => delivery.send_in_background(),
            Err(error) => log::error!("a standby drops a message for its holder: {error:#}"),
        }
    }
}

impl Process for StandIn {
    fn id(&self) -> u64 {
        self.child.id()
    }

    fn send(&self, signal: Signal) {
        match signal {
            Signal::Message(message) => self.route(&mut self.state.lock().unwrap(), message),
            Signal::Kill => {
                self.child.send(signal);
                self.set_mode(Mode::Killed);
            }
            _ => self.child.send(signal),
        }
    }
}
