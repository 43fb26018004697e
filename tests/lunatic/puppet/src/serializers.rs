//! A supervisor whose children use the serializers other than Bincode.

use lunatic::{
    ap::Config,
    serializer::{Json, MessagePack},
    supervisor::{Supervisor, SupervisorConfig},
    AbstractProcess,
};

macro_rules! child {
    ($name:ident, $serializer:ident) => {
        pub struct $name;

        impl AbstractProcess for $name {
            type Arg = String;
            type State = ();
            type Serializer = $serializer;
            type Handlers = ();
            type StartupError = ();

            fn init(_: Config<Self>, argument: String) -> Result<(), ()> {
                println!("{} starts with {argument}", stringify!($serializer));
                Ok(())
            }
        }
    };
}

child!(JsonChild, Json);
child!(MessagePackChild, MessagePack);

pub struct MixedParent;

impl Supervisor for MixedParent {
    type Arg = String;
    type Children = (JsonChild, MessagePackChild);

    fn init(config: &mut SupervisorConfig<Self>, name: String) {
        config.set_args((name.clone(), name.clone()));
        config.set_names((Some(name.clone()), Some(name)));
    }
}
