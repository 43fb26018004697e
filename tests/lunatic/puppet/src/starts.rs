//! The commands that start a process whose `init` links to a `Sum`, prints "init waits", and
//! never returns.

use std::time::Duration;

use lunatic::{
    ap::{Config, ProcessRef, StartupError},
    serializer::{Bincode, Json, MessagePack},
    sleep,
    supervisor::{Supervisor, SupervisorConfig},
    AbstractProcess, Mailbox, Process, Tag,
};

use crate::{outcome, Sum, BRIEFLY};

/// Returns only if the name is free.
fn wait_with_link(name: &str) {
    let Some(sum) = ProcessRef::<Sum>::lookup(name) else { return };
    sum.link();
    sum.request(());
    println!("init waits");
    sleep(Duration::MAX);
}

macro_rules! session {
    ($name:ident, $serializer:ident) => {
        struct $name;

        impl AbstractProcess for $name {
            type Arg = String;
            type State = ();
            type Serializer = $serializer;
            type Handlers = ();
            type StartupError = ();

            fn init(_: Config<Self>, name: String) -> Result<(), ()> {
                wait_with_link(&name);
                println!("init returns");
                Ok(())
            }
        }
    };
}

session!(Session, Bincode);
session!(JsonSession, Json);
session!(MessagePackSession, MessagePack);

struct SessionParent;

impl Supervisor for SessionParent {
    type Arg = String;
    type Children = (Session,);

    fn init(config: &mut SupervisorConfig<Self>, name: String) {
        config.set_args((name,));
    }
}

fn error<T: AbstractProcess>(result: Result<ProcessRef<T>, StartupError<T>>) -> String {
    format!("{:?}", result.unwrap_err())
}

/// Makes the calls of a start, but expects a number. A grandchild sends it after the child's end.
fn imitate_start(name: String) -> String {
    let (mailbox, tag) = (unsafe { Mailbox::<u64>::new() }, Tag::new());
    Process::spawn((mailbox.this(), tag, name), |(parent, tag, name), _: Mailbox<()>| {
        wait_with_link(&name);
        Process::spawn((parent, tag), |(parent, tag), _: Mailbox<()>| {
            sleep(BRIEFLY / 2);
            parent.tag_send(tag, 42);
        });
    });
    mailbox.tag_receive(&[tag]).to_string()
}

pub fn run(argument: &str) -> String {
    let (kind, name) = argument.split_once(' ').expect("a kind and a name");
    let name = name.to_owned();
    match kind {
        "plain" => error(Session::start(name)),
        "named" => error(Session::start_as(&"session", name)),
        "json" => error(JsonSession::start(name)),
        "msgpack" => error(MessagePackSession::start(name)),
        "supervised" => outcome(SessionParent::start(name)),
        "imitated" => imitate_start(name),
        node => error(Session::on_node(node.parse().expect("a node")).start(name)),
    }
}
