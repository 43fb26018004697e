//! A chat whose users can connect to any node. It uses nothing of callsign's own.
//!
//! Start each node with these settings:
//!
//!     CALLSIGN_STANDBY=coordinator    the other nodes wait for the name of the coordinator
//!     CALLSIGN_ON_MAIN_FAILURE=exit   the node can be restarted if `main` fails
//!
//! Then connect to its `$ADDRESS` with nc:
//!
//!     /nick NAME      changes your name
//!     /join CHANNEL   moves you from the lobby to another channel
//!     other lines     go to all users in your channel
//!
//! One node runs the coordinator and the channels. If it fails, all users are disconnected, and
//! the supervisor of another node starts a new coordinator.

mod channel;
mod client;
mod coordinator;

use std::env;

use lunatic::{distributed::node_id, net::TcpListener, AbstractProcess};

use client::Client;
use coordinator::{Coordinator, CoordinatorSupervisor};

fn main() {
    CoordinatorSupervisor::link().start(()).unwrap();
    let coordinator = Coordinator::find().unwrap();

    let address = env::var("ADDRESS").unwrap_or("127.0.0.1:3000".into());
    let listener = TcpListener::bind(address).unwrap();
    println!("node {} is ready, with the coordinator on node {}", node_id(), coordinator.node_id());
    loop {
        let (stream, _) = listener.accept().unwrap();
        // This fails if the coordinator is lost during the start. A program that handles the error
        // loses only this connection, and needs no restart.
        Client::start(stream).unwrap();
    }
}
