//! What runs inside lunatic: the host functions, and the state of the node behind them.

mod blocks;
mod child;
mod ends;
pub mod functions;
mod keeper;
mod local;
mod names;
pub mod node;
mod process_ids;
mod processes;
mod remote;
mod restore;
mod shared;
mod spawn;
mod stop;
mod supervisors;
mod turns;
