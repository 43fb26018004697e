//! Takes the place of lunatic's `lunatic-registry-api` when lunatic is built. On nodes that joined
//! through callsign, names are shared by all nodes. Elsewhere they belong to one process tree, as
//! in lunatic itself.

mod attempts;
#[cfg(feature = "runtime")]
mod blocks;
pub mod callsign;
pub mod events;
#[cfg(feature = "runtime")]
mod functions;
pub mod groups;
#[cfg(feature = "runtime")]
mod keeper;
pub mod lead;
mod mirror;
#[cfg(feature = "runtime")]
mod names;
#[cfg(feature = "runtime")]
mod spawn;

#[cfg(feature = "runtime")]
pub use functions::register;
