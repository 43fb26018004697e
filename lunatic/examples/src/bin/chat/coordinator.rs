//! The one process that knows all channels, and its supervisor.
//!
//! With `$REPORT_MS`, it prints the time and the number of its visitors at that interval.

use std::{
    collections::BTreeMap,
    env,
    time::{Duration, UNIX_EPOCH},
};

use lunatic::{
    abstract_process,
    ap::{Config, ProcessRef},
    supervisor::{Supervisor, SupervisorConfig},
    Process, Tag,
};

use crate::channel::{self, Channel};

const NAME: &str = "coordinator";

#[derive(Default)]
pub struct Coordinator {
    channels: BTreeMap<String, Channel>,
    visitors: u64,
}

#[abstract_process(visibility = pub)]
impl Coordinator {
    pub fn find() -> Option<ProcessRef<Self>> {
        ProcessRef::lookup(NAME)
    }

    #[init]
    fn init(config: Config<Self>, _: ()) -> Result<Self, ()> {
        config.die_if_link_dies(false);
        if let Ok(ms) = env::var("REPORT_MS") {
            let this = config.self_ref();
            this.report(this, Duration::from_millis(ms.parse().unwrap()));
        }
        Ok(Self::default())
    }

    #[handle_message]
    fn report(&self, this: ProcessRef<Coordinator>, interval: Duration) {
        let time = UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        let report =
            format!("{time:.6}: coordinator {} has had {} visitors\n", this.id(), self.visitors);
        print!("{report}"); // in one piece, so that the log of the node cannot split it
        this.with_delay(interval).report(this, interval);
    }

    /// Clients link without a tag, and may fail. Any other failure restarts the chat.
    #[handle_link_death]
    fn on_link_death(&self, tag: Tag) {
        assert!(tag == Tag::none(), "a channel or the supervisor has failed");
    }

    #[handle_request]
    fn new_nick(&mut self) -> String {
        self.visitors += 1;
        format!("guest{}", self.visitors)
    }

    /// Starts the channel if it is new. It then runs as long as the coordinator.
    #[handle_request]
    fn open(&mut self, name: String) -> Channel {
        let start = |name: &String| Process::spawn_link_tag(name.clone(), Tag::new(), channel::run);
        *self.channels.entry(name).or_insert_with_key(start)
    }
}

pub struct CoordinatorSupervisor;

impl Supervisor for CoordinatorSupervisor {
    type Arg = ();
    type Children = (Coordinator,);

    fn init(config: &mut SupervisorConfig<Self>, _: ()) {
        config.set_args(((),));
        config.set_names((Some(NAME.into()),));
    }
}
