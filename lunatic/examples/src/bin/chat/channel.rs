//! The process of a channel. It sends each line to all members, and monitors them.

use lunatic::{Mailbox, MessageSignal, Process, ProcessDiedSignal};
use serde::{Deserialize, Serialize};

use crate::client::{Client, Event};

pub type Channel = Process<Command>;

#[derive(Deserialize, Serialize)]
pub enum Command {
    Join(Client),
    Leave(Client),
    Say(String),
}

pub fn run(name: String, mailbox: Mailbox<Command>) {
    let mailbox = mailbox.monitorable();
    let mut members: Vec<Client> = Vec::new();
    loop {
        let line = match mailbox.receive() {
            MessageSignal::Message(Command::Say(line)) => line,
            MessageSignal::Message(Command::Join(client)) => {
                mailbox.monitor(client);
                members.push(client);
                format!("* a user has joined: {} in {name}", members.len())
            }
            MessageSignal::Message(Command::Leave(client)) => {
                mailbox.stop_monitoring(client);
                members.retain(|member| *member != client);
                format!("* a user has left: {} in {name}", members.len())
            }
            MessageSignal::Signal(ProcessDiedSignal(id)) => {
                members.retain(|member| member.id() != id);
                format!("* a user has disconnected: {} in {name}", members.len())
            }
        };
        for member in &members {
            member.send(Event::Output(line.clone()));
        }
    }
}
