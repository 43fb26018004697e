//! The tests of the client. They are one program, because cargo links each program separately and
//! runs only one at a time.

mod blocks;
mod callsign;
mod lead;
mod members;
mod mirror;
mod missing_features;
mod moves;
mod replica;
mod scope;
mod writer;
