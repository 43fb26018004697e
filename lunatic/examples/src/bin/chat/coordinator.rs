//! The one process that knows all channels, and its supervisor.

use std::collections::BTreeMap;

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
        Ok(Self::default())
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
