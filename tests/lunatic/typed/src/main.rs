//! Calls the functions of lunatic/guest for test_guest_crate.py. Each connection to `$ADDRESS` sends
//! one line, `COMMAND NAME`, and gets one line. Its process then stays, until it gets a message.

use std::{
    env,
    io::{BufRead, BufReader, Write},
    time::Duration,
};

use callsign_guest::{is_alive, lead, lead_as, wait, Group};
use lunatic::{
    ap::{handlers::Request, Config, ProcessRef, RequestHandler, State},
    host::{node_id, process_id},
    net::{TcpListener, TcpStream},
    serializer::Bincode,
    sleep, AbstractProcess, Mailbox, Process,
};

const PAUSE: Duration = Duration::from_millis(20);
/// More than the crate reads with its first call.
const CROWD: u64 = 300;

/// Responds with its id.
struct Server;

impl AbstractProcess for Server {
    type Arg = ();
    type Handlers = (Request<()>,);
    type Serializer = Bincode;
    type StartupError = ();
    type State = ();

    fn init(_: Config<Self>, _: ()) -> Result<(), ()> {
        Ok(())
    }
}

impl RequestHandler<()> for Server {
    type Response = u64;

    fn handle(_: State<Self>, _: ()) -> u64 {
        process_id()
    }
}

/// Asks for its fencing token in `init`, and responds with it.
struct Fenced;

impl AbstractProcess for Fenced {
    type Arg = String;
    type Handlers = (Request<()>,);
    type Serializer = Bincode;
    type StartupError = ();
    type State = u64;

    fn init(config: Config<Self>, name: String) -> Result<u64, ()> {
        Ok(lead_as(config.self_ref(), name.as_str()))
    }
}

impl RequestHandler<()> for Fenced {
    type Response = u64;

    fn handle(token: State<Self>, _: ()) -> u64 {
        *token
    }
}

fn fenced_token(name: &str) -> u64 {
    Fenced::link().start_as(&name, name.into()).unwrap().request(())
}

fn find(name: &str) -> Process<()> {
    wait(name, Duration::MAX).unwrap()
}

fn stop(process: Process<()>) {
    process.send(());
    while is_alive(process) {
        sleep(PAUSE);
    }
}

fn add_crowd(group: &Group<Process<()>>) {
    for _ in 0..CROWD {
        group.join(Process::spawn((), |_, mailbox: Mailbox<()>| mailbox.receive()));
    }
}

fn run(command: &str, name: &str, this: Process<()>) -> Vec<u64> {
    let group = Group::new(name);
    let servers = Group::<ProcessRef<Server>>::new(name);
    match command {
        "lead" => return vec![lead(name)],
        "lead-as" => return vec![lead_as(this, name), this.id()],
        "lead-as-other" => return vec![lead_as(find(name), "other")],
        "wait" => return vec![find(name).id()],
        "wait-briefly" => return wait(name, PAUSE).iter().map(Process::<()>::id).collect(),
        "is-alive" => return vec![is_alive(find(name)).into()],
        "members" => return group.members().iter().map(Process::id).collect(),
        "start-server" => return vec![Server::start_as(&name, ()).unwrap().id()],
        "start-fenced" => return vec![fenced_token(name)],
        "ask-servers" => return servers.members().iter().map(|s| s.request(())).collect(),
        "join-server" => servers.join(wait(name, Duration::MAX).unwrap()),
        "register" => this.register(&name),
        "stop" => stop(find(name)),
        "join" => group.join(this),
        "leave" => group.leave(group.members()[0]),
        "crowd" => add_crowd(&group),
        _ => panic!("unknown command {command}"),
    }
    vec![this.id()]
}

fn serve(mut stream: TcpStream, mailbox: Mailbox<()>) {
    let mut line = String::new();
    BufReader::new(&mut stream).read_line(&mut line).unwrap();
    print!("{line}");
    let (command, name) = line.trim().split_once(' ').unwrap();
    writeln!(stream, "{:?}", run(command, name, mailbox.this())).unwrap();
    mailbox.receive();
}

fn main() {
    let listener = TcpListener::bind(env::var("ADDRESS").unwrap()).unwrap();
    println!("node {}", node_id());
    loop {
        Process::spawn(listener.accept().unwrap().0, serve);
    }
}
