//! The tests of the client. They are one program, because cargo links each program separately and
//! runs only one at a time.

mod blocks;
mod callsign;
mod lead;
mod lead_without_locks;
mod members;
mod mirror;
mod moves;
mod replica;
mod scope;
