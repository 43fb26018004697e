//! What runs inside lunatic: the host functions, and the state of the node behind them.

mod blocks;
mod child;
mod departures;
mod ends;
mod families;
pub mod functions;
mod handshake;
mod keeper;
mod local;
mod names;
pub mod node;
mod peers;
mod process_ids;
mod processes;
mod remote;
mod restore;
mod shared;
mod signals;
mod singleton;
mod spawn;
mod stand_in;
mod standby;
mod starts;
mod stop;
mod supervisors;
mod ties;
mod turns;
