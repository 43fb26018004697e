//! The commands for links and monitors. Those that wait print "VERB waits" first.

use std::time::{Duration, Instant};

use lunatic::{ap::ProcessRef, sleep, Mailbox, MessageSignal, Process, Signal, Tag};

use crate::Sum;

/// Returns as soon as the node continues after a pause of 2 s or more.
fn wait_for_pause(mut last: Instant) {
    loop {
        sleep(Duration::from_millis(10));
        let now = Instant::now();
        if now - last > Duration::from_secs(2) {
            return;
        }
        last = now;
    }
}

/// `None`: there is no such command.
pub fn run(verb: &str, sum: ProcessRef<Sum>, mailbox: Mailbox<()>) -> Option<String> {
    let process = unsafe { Process::<()>::new(sum.node_id(), sum.id()) };
    let announce = || {
        sum.request(()); // the signals before it have arrived
        println!("{verb} waits");
    };
    let monitors = mailbox.monitorable();
    match verb {
        "link" => {
            sum.link();
            announce();
            sleep(Duration::MAX);
        }
        "link-and-exit" => sum.link(),
        "trap" => {
            let (signals, tag) = (monitors.catch_link_failure(), Tag::new());
            sum.link_with(tag);
            announce();
            let signal = signals.receive();
            assert!(matches!(signal, MessageSignal::Signal(Signal::LinkDied(t)) if t == tag));
        }
        "watch" => {
            monitors.monitor(process);
            announce();
            assert!(matches!(monitors.receive(), MessageSignal::Signal(s) if s.0 == sum.id()));
        }
        "watch-unseen" => {
            monitors.monitor(process);
            monitors.receive();
        }
        "link-and-stop" => {
            sum.link();
            sum.shutdown();
            monitors.monitor(process);
            monitors.receive();
        }
        "unlink-and-kill" => {
            sum.link();
            sum.unlink();
            sum.kill();
            monitors.monitor(process);
            monitors.receive();
        }
        "unmonitor-and-kill" => {
            monitors.monitor(process);
            monitors.stop_monitoring(process);
            sum.kill();
            assert!(monitors.receive_timeout(crate::BRIEFLY).is_err());
        }
        "kill-and-link" => {
            sum.kill();
            sum.link();
            sleep(Duration::MAX);
        }
        "kill-and-watch" => {
            sum.kill();
            for _ in 0..2 {
                monitors.monitor(process);
                monitors.receive();
            }
        }
        "kill-and-stop" => {
            sum.kill();
            sum.shutdown();
        }
        "kill-and-call" => {
            monitors.monitor(process);
            sum.kill();
            monitors.receive();
            sum.request(());
        }
        "link-after-pause" => {
            let began = Instant::now();
            println!("{verb} waits");
            wait_for_pause(began);
            sum.link();
            sleep(Duration::MAX);
        }
        "call" => {
            announce();
            sum.deferred_request(());
        }
        "call-with-timeout" => {
            announce();
            assert!(sum.with_timeout(Duration::from_secs(3600)).deferred_request(()).is_err());
        }
        _ => return None,
    }
    Some("done".into())
}
