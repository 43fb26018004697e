//! The process of a channel. It sends each line to all members, and monitors them.

use lunatic::{ap::ProcessRef, Mailbox, MessageSignal, Process, ProcessDiedSignal};
use serde::{Deserialize, Serialize};

use crate::client::{Client, ClientMessages};

pub type Channel = Process<Command>;

#[derive(Deserialize, Serialize)]
pub enum Command {
    Join(ProcessRef<Client>),
    Leave(ProcessRef<Client>),
    Say(String),
}

/// lunatic-rs monitors only a `Process`.
fn as_process(client: ProcessRef<Client>) -> Process<()> {
    // SAFETY: no message is sent to the result, so its type does not matter.
    unsafe { Process::new(client.node_id(), client.id()) }
}

pub fn run(name: String, mailbox: Mailbox<Command>) {
    let mailbox = mailbox.monitorable();
    let mut members: Vec<ProcessRef<Client>> = Vec::new();
    loop {
        let line = match mailbox.receive() {
            MessageSignal::Message(Command::Say(line)) => line,
            MessageSignal::Message(Command::Join(client)) => {
                mailbox.monitor(as_process(client));
                members.push(client);
                format!("* a user has joined: {} in {name}", members.len())
            }
            MessageSignal::Message(Command::Leave(client)) => {
                mailbox.stop_monitoring(as_process(client));
                members.retain(|member| *member != client);
                format!("* a user has left: {} in {name}", members.len())
            }
            MessageSignal::Signal(ProcessDiedSignal(id)) => {
                members.retain(|member| member.id() != id);
                format!("* a user has disconnected: {} in {name}", members.len())
            }
        };
        for member in &members {
            member.output(line.clone());
        }
    }
}
