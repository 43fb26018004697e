//! A web server on each node, and one counter for all of them. It uses nothing of callsign's own.
//!
//! Start each node with `CALLSIGN_STANDBY=counter`. The server listens on `$ADDRESS`:
//!
//!     GET /         which node this is
//!     GET /count    the next number, from whichever node has the counter
//!     POST /crash   makes the counter crash, so that its supervisor restarts it

use std::{env, io, time::Duration};

use lunatic::{
    abstract_process,
    ap::{Config, ProcessRef},
    distributed::node_id,
    supervisor::{Supervisor, SupervisorConfig},
    AbstractProcess,
};
use lunatic_log::{info, subscriber::fmt::FmtSubscriber, LevelFilter};
use submillisecond::{http::StatusCode, router, Application};

const NAME: &str = "counter";

struct Counter(u64);

#[abstract_process]
impl Counter {
    #[init]
    fn init(config: Config<Self>, _: ()) -> Result<Self, ()> {
        info!("the counter runs as process {} on node {}", config.self_ref().id(), node_id());
        Ok(Self(0))
    }

    #[handle_request]
    fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    #[handle_message]
    fn crash(&self) {
        panic!("the counter was asked to crash");
    }
}

struct CounterSupervisor;

impl Supervisor for CounterSupervisor {
    type Arg = ();
    type Children = (Counter,);

    fn init(config: &mut SupervisorConfig<Self>, _: ()) {
        config.set_args(((),));
        config.set_names((Some(NAME.into()),));
    }
}

fn counter() -> Option<ProcessRef<Counter>> {
    ProcessRef::lookup(NAME)
}

fn home() -> String {
    format!("node {}\n", node_id())
}

fn count() -> (StatusCode, String) {
    // With a timeout, because the node of the counter may have died a moment ago.
    let answer = counter().and_then(|counter| {
        let count = counter.with_timeout(Duration::from_secs(1)).next().ok()?;
        Some(format!("{count} from process {} on node {}\n", counter.id(), counter.node_id()))
    });
    match answer {
        Some(text) => (StatusCode::OK, text),
        None => (StatusCode::SERVICE_UNAVAILABLE, "the counter does not answer\n".into()),
    }
}

fn crash() -> StatusCode {
    counter().map_or(StatusCode::SERVICE_UNAVAILABLE, |counter| {
        counter.crash();
        StatusCode::ACCEPTED
    })
}

fn main() -> io::Result<()> {
    lunatic_log::init(FmtSubscriber::new(LevelFilter::Info));
    CounterSupervisor::link().start(()).unwrap();
    let routes = router! {
        GET "/" => home
        GET "/count" => count
        POST "/crash" => crash
    };
    Application::new(routes).serve(env::var("ADDRESS").unwrap_or("127.0.0.1:3000".into()))
}
