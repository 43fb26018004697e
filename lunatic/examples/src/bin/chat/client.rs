//! The process of a TCP connection. It dies with the coordinator, which closes the connection.

use std::io::{BufRead, BufReader, Read, Write};

use lunatic::{net::TcpStream, Mailbox, Process, Tag};
use serde::{Deserialize, Serialize};

use crate::{
    channel::Command,
    coordinator::{Coordinator, CoordinatorRequests},
};

/// Longer lines are split.
const LINE_BYTES_MAX: u64 = 4096;

pub type Client = Process<Event>;

#[derive(Deserialize, Serialize)]
pub enum Event {
    Input(String),
    Output(String),
    Closed,
}

/// Runs as a second process, because one cannot wait for a socket and for messages together.
fn read_lines((stream, client): (TcpStream, Client), _: Mailbox<()>) {
    let mut reader = BufReader::new(stream);
    let mut line = Vec::new();
    while let Ok(1..) = reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
        client.send(Event::Input(String::from_utf8_lossy(&line).trim().into()));
        line.clear();
    }
    client.send(Event::Closed);
}

fn write_line(stream: &mut TcpStream, line: String) {
    stream.write_all((line + "\n").as_bytes()).unwrap();
}

pub fn run(mut stream: TcpStream, mailbox: Mailbox<Event>) {
    let this = mailbox.this();
    let coordinator = Coordinator::find().unwrap();
    coordinator.link_with(Tag::none());

    let mut nick = coordinator.new_nick();
    let node = coordinator.node_id();
    write_line(&mut stream, format!("* you are {nick}, and the coordinator is on node {node}"));
    write_line(&mut stream, "* commands: /nick NAME, /join CHANNEL".into());
    let mut channel = coordinator.open("lobby".into());
    channel.send(Command::Join(this));

    Process::spawn_link((stream.clone(), this), read_lines);
    loop {
        match mailbox.receive() {
            Event::Input(line) => match line.split_once(' ') {
                Some(("/nick", name)) => nick = name.into(),
                Some(("/join", name)) => {
                    channel.send(Command::Leave(this));
                    channel = coordinator.open(name.into());
                    channel.send(Command::Join(this));
                }
                _ => channel.send(Command::Say(format!("{nick}: {line}"))),
            },
            Event::Output(line) => write_line(&mut stream, line),
            Event::Closed => return,
        }
    }
}
