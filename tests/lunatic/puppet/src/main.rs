//! A guest that tests control. It listens on `$ADDRESS`. Each connection sends "VERB ARGUMENT",
//! which a new process does with lunatic-rs. No answer means that this process has died.

mod deferred;
mod serializers;
mod starts;
mod ties;

use std::{
    any::type_name,
    io::{BufRead, BufReader, Write},
    time::Duration,
};

use lunatic::{
    ap::{
        handlers::{DeferredRequest, Message, Request},
        Config, DeferredRequestHandler, DeferredResponse, MessageHandler, ProcessRef,
        RequestHandler, StartupError, State,
    },
    host::{api::registry, node_id},
    net::{TcpListener, TcpStream},
    serializer::Bincode,
    sleep,
    supervisor::{Supervisor, SupervisorConfig, SupervisorStrategy},
    AbstractProcess, Mailbox, Process,
};
use serializers::MixedParent;

const BRIEFLY: Duration = Duration::from_secs(1);
const PATIENTLY: Duration = Duration::from_secs(30);

/// Adds numbers, crashes on 0, and blocks on the highest one. Its argument says whether it starts.
struct Sum;

impl AbstractProcess for Sum {
    type Arg = bool;
    type State = u64;
    type Serializer = Bincode;
    type Handlers =
        (Request<()>, Message<u64>, Request<String>, DeferredRequest<()>, DeferredRequest<u64>);
    type StartupError = ();

    fn init(_: Config<Self>, succeeds: bool) -> Result<u64, ()> {
        assert!(std::env::var("FAIL_INIT").is_err(), "asked to fail");
        if std::env::var("STEER_INIT").is_ok() {
            obey_names()?;
        }
        succeeds.then_some(0).ok_or(())
    }
}

/// A test steers an `init` by registering the names `hold`, `panic` and `error`.
fn obey_names() -> Result<(), ()> {
    let is_registered = |name: &str| ProcessRef::<Sum>::lookup(name).is_some();
    println!("init begins");
    while is_registered("hold") {
        sleep(BRIEFLY / 20);
    }
    assert!(!is_registered("panic"), "asked to fail");
    if is_registered("error") {
        return Err(());
    }
    Ok(())
}

impl RequestHandler<()> for Sum {
    type Response = u64;

    fn handle(sum: State<Self>, (): ()) -> u64 {
        *sum
    }
}

/// Never replies.
impl DeferredRequestHandler<()> for Sum {
    type Response = ();

    fn handle(_: State<Self>, (): (), _: DeferredResponse<(), Self>) {}
}

impl MessageHandler<u64> for Sum {
    fn handle(mut sum: State<Self>, more: u64) {
        assert!(more != 0, "asked to crash");
        if more == u64::MAX {
            sleep(Duration::MAX);
        }
        *sum += more;
    }
}

/// Registers the process under a name, or with a minus before it, removes that name.
impl RequestHandler<String> for Sum {
    type Response = ();

    fn handle(_: State<Self>, name: String) {
        match name.strip_prefix('-') {
            Some(name) => remove(name),
            None => put(&name, lunatic::host::process_id()),
        }
    }
}

/// Has the children NAME and NAME-sibling, and restarts both if one crashes.
struct Parent;

impl Supervisor for Parent {
    type Arg = String;
    type Children = (Sum, Sum);

    fn init(config: &mut SupervisorConfig<Self>, name: String) {
        config.set_strategy(SupervisorStrategy::OneForAll);
        config.set_args((true, true));
        config.set_names((Some(name.clone()), Some(name + "-sibling")));
    }
}

/// A supervisor with the one child NAME.
struct SingleParent;

impl Supervisor for SingleParent {
    type Arg = String;
    type Children = (Sum,);

    fn init(config: &mut SupervisorConfig<Self>, name: String) {
        config.set_args((true,));
        config.set_names((Some(name),));
    }
}

/// Its `init` needs another process, and panics without it.
struct Client;

impl AbstractProcess for Client {
    type Arg = String;
    type State = ();
    type Serializer = Bincode;
    type Handlers = ();
    type StartupError = ();

    fn init(_: Config<Self>, name: String) -> Result<(), ()> {
        ProcessRef::<Sum>::lookup(&name).expect("not registered");
        Ok(())
    }
}

/// As lunatic-rs writes it for a `Sum`.
fn full_name(name: &str) -> String {
    format!("{}/{}/ProcessRef/{name}", type_name::<Sum>(), type_name::<Bincode>())
}

fn put(name: &str, process: u64) {
    let name = full_name(name);
    unsafe { registry::put(name.as_ptr(), name.len(), node_id(), process) }
}

fn remove(name: &str) {
    let name = full_name(name);
    unsafe { registry::remove(name.as_ptr(), name.len()) }
}

fn place<T: AbstractProcess>(process: ProcessRef<T>) -> String {
    format!("{}/{}", process.node_id(), process.id())
}

fn outcome<T: AbstractProcess>(result: Result<ProcessRef<T>, StartupError<T>>) -> String {
    match result {
        Ok(process) => format!("started {}", place(process)),
        Err(StartupError::NameAlreadyRegistered(process)) => format!("exists {}", place(process)),
        Err(_) => "failed".into(),
    }
}

fn ask(sum: ProcessRef<Sum>, patience: Duration) -> String {
    sum.with_timeout(patience).request(()).map_or("timeout".into(), |sum| sum.to_string())
}

fn count(times: u32, succeeds: impl Fn() -> bool) -> String {
    (0..times).take_while(|_| succeeds()).count().to_string()
}

/// Crashes a supervised process, and counts the lookups that find nothing until it is restarted.
fn misses_in_restart(name: &str) -> String {
    let old = ProcessRef::<Sum>::lookup(name).expect("not registered");
    old.send(0u64);
    let mut misses = 0;
    loop {
        match ProcessRef::<Sum>::lookup(name) {
            Some(new) if new != old => return misses.to_string(),
            Some(_) => {}
            None => misses += 1,
        }
        sleep(Duration::from_millis(1));
    }
}

fn run(verb: &str, name: &str, mailbox: Mailbox<()>) -> String {
    let parent = || ProcessRef::<Parent>::lookup("parent").expect("not registered");
    let find = || match name {
        "first-child" => parent().children().0,
        _ => ProcessRef::<Sum>::lookup(name).expect("not registered"),
    };
    let number = || name.parse::<u64>().expect("not a number");
    let local = || unsafe { Process::<()>::new(node_id(), number()) };
    match verb {
        "node" => return node_id().to_string(),
        "start" => return outcome(Sum::start_as(&name, true)),
        "start-failing" => return outcome(Sum::start_as(&name, false)),
        "start-on" => return outcome(Sum::on_node(number()).start(true)),
        "start-many-on" => return count(300, || Sum::on_node(number()).start(false).is_err()),
        "supervise" => return outcome(SingleParent::start(name.into())),
        "supervise-two" => return outcome(Parent::start(name.into())),
        "supervise-as-parent" => return outcome(Parent::start_as(&"parent", name.into())),
        "shutdown-parent" => parent().shutdown(),
        "supervise-mixed" => return outcome(MixedParent::start(name.into())),
        "supervise-mixed-and-stop" => MixedParent::start(name.into()).unwrap().shutdown(),
        "start-linked" => return outcome(Sum::link().start_as(&name, true)),
        "misses-in-restart" => return misses_in_restart(name),
        "session" => return starts::run(name),
        "kill-children" => {
            let (first, second) = parent().children();
            first.kill();
            second.kill();
        }
        "client" => return outcome(Client::start(name.into())),
        "lookup" => return ProcessRef::<Sum>::lookup(name).map_or("none".into(), place),
        "ask" => return ask(find(), PATIENTLY),
        "ask-briefly" => return ask(find(), BRIEFLY),
        "ask-without-timeout" => return find().request(()).to_string(),
        "ask-successor" => return find().deferred_request(42u64).to_string(),
        "ask-many" => {
            let sum = find();
            return count(10_000, || ask(sum, PATIENTLY) == "0");
        }
        "id-runs" => return local().is_alive().to_string(),
        "id-kill" => local().kill(),
        "register" => {
            let sum = Sum::start(true).expect("it starts");
            sum.request(name.to_owned());
            return place(sum);
        }
        "register-nobody" => put(name, 1),
        "unregister" => {
            let (holder, name) = name.split_once(' ').expect("two names");
            ProcessRef::<Sum>::lookup(holder).expect("not registered").request(format!("-{name}"));
        }
        "also-register" => {
            let (holder, name) = name.split_once(' ').expect("two names");
            ProcessRef::<Sum>::lookup(holder).expect("not registered").request(name.to_owned());
        }
        "remove" => remove(name),
        "add" => find().send(1u64),
        "add-many" => {
            let sum = find();
            (0..200).for_each(|_| sum.send(1u64));
        }
        "add-later" => drop(find().with_delay(BRIEFLY / 10).send(100u64)),
        "block" => find().send(u64::MAX),
        "crash" => find().send(0u64),
        "kill" => find().kill(),
        "shutdown" => find().shutdown(),
        "link-and-crash" => {
            find().link();
            sleep(BRIEFLY / 10);
            panic!("asked to crash");
        }
        "monitor" => {
            let (mailbox, sum) = (mailbox.monitorable(), find());
            mailbox.monitor(unsafe { Process::<()>::new(sum.node_id(), sum.id()) });
            sum.kill();
            return mailbox.receive_timeout(PATIENTLY).is_ok().to_string();
        }
        _ => return ties::run(verb, find(), mailbox).unwrap_or("unknown".into()),
    }
    "done".into()
}

fn serve(mut stream: TcpStream, mailbox: Mailbox<()>) {
    let mut line = String::new();
    BufReader::new(&mut stream).read_line(&mut line).unwrap();
    let (verb, name) = line.trim_end().split_once(' ').unwrap();
    stream.write_all((run(verb, name, mailbox) + "\n").as_bytes()).unwrap();
}

fn main() {
    let listener = TcpListener::bind(std::env::var("ADDRESS").unwrap().as_str()).unwrap();
    println!("node {}", node_id());
    if let Ok(end) = std::env::var("END_OF_MAIN") {
        // `main` ends after one command, which it does itself.
        serve(listener.accept().unwrap().0, unsafe { Mailbox::new() });
        return assert_eq!(end, "return");
    }
    loop {
        Process::spawn(listener.accept().unwrap().0, serve);
    }
}
