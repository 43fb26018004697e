//! Takes the place of lunatic's `lunatic-registry-api` when lunatic is built. On nodes that joined
//! through callsign, names are shared by all nodes. Elsewhere they belong to one process tree, as
//! in lunatic itself.
//!
//! The patches in `lunatic/patches` call `node` and `register_last`. The crate itself needs none of
//! them, but Rust 1.100 compiles lunatic only with `11-never-type.patch`.

mod attempts;
pub mod bid;
pub mod callsign;
pub mod ending;
pub mod events;
pub mod groups;
mod hosts;
pub mod lead;
pub mod lease;
pub mod marks;
mod member_list;
mod members;
mod mirror;
mod moves;
mod relay;
mod route;
mod schedule;
pub mod scope;
mod singletons;
mod survey;
mod surveyor;
mod tickets;
mod writer;

#[cfg(feature = "runtime")]
mod runtime;

#[cfg(feature = "runtime")]
pub use runtime::{
    functions::{register, register_last},
    node,
};
