//! Start this on several nodes: one of them runs the jobs, and if it dies, the next one does.

use std::time::Duration;

fn main() {
    let token = callsign_guest::lead("scheduler");
    for job in 1..=u64::MAX {
        println!("job {job} with token {token}");
        lunatic::sleep(Duration::from_secs(1));
    }
}
