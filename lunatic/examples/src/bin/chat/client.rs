//! The process of a TCP connection. It dies with the coordinator, which closes the connection.

use std::io::{BufRead, BufReader, Read, Write};

use lunatic::{
    abstract_process,
    ap::{Config, ProcessRef},
    net::TcpStream,
    Mailbox, Process, Tag,
};

use crate::{
    channel::{Channel, Command},
    coordinator::{Coordinator, CoordinatorRequests},
};

/// Longer lines are split.
const LINE_BYTES_MAX: u64 = 4096;

pub struct Client {
    this: ProcessRef<Client>,
    stream: TcpStream,
    coordinator: ProcessRef<Coordinator>,
    channel: Channel,
    nick: String,
}

/// Runs as a second process, because one cannot wait for a socket and for messages together.
fn read_lines((stream, client): (TcpStream, ProcessRef<Client>), _: Mailbox<()>) {
    let mut reader = BufReader::new(stream);
    let mut line = Vec::new();
    while let Ok(1..) = reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
        client.input(String::from_utf8_lossy(&line).trim().into());
        line.clear();
    }
    client.shutdown();
}

#[abstract_process(visibility = pub)]
impl Client {
    /// Does not use the socket, so that no user can delay `main` or make it fail.
    #[init]
    fn init(config: Config<Self>, stream: TcpStream) -> Result<Self, ()> {
        let this = config.self_ref();
        let coordinator = Coordinator::find().unwrap();
        coordinator.link_with(Tag::none());

        let nick = coordinator.new_nick();
        let node = coordinator.node_id();
        this.output(format!("* you are {nick}, and the coordinator is on node {node}"));
        this.output("* commands: /nick NAME, /join CHANNEL".into());
        let channel = coordinator.open("lobby".into());
        channel.send(Command::Join(this));

        Process::spawn_link((stream.clone(), this), read_lines);
        Ok(Self { this, stream, coordinator, channel, nick })
    }

    #[handle_message]
    fn input(&mut self, line: String) {
        match line.split_once(' ') {
            Some(("/nick", name)) => self.nick = name.into(),
            Some(("/join", name)) => {
                self.channel.send(Command::Leave(self.this));
                self.channel = self.coordinator.open(name.into());
                self.channel.send(Command::Join(self.this));
            }
            _ => self.channel.send(Command::Say(format!("{}: {line}", self.nick))),
        }
    }

    #[handle_message]
    fn output(&mut self, line: String) {
        self.stream.write_all((line + "\n").as_bytes()).unwrap();
    }
}
