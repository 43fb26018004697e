//! A request whose response is sent by another process than the callee.

use lunatic::{
    ap::{DeferredRequestHandler, DeferredResponse, State},
    sleep, Mailbox, Process,
};

use crate::{Sum, BRIEFLY};

/// Passes the response on to a new process, which ends this one and returns the number later.
impl DeferredRequestHandler<u64> for Sum {
    type Response = u64;

    fn handle(sum: State<Self>, number: u64, response: DeferredResponse<u64, Self>) {
        let job = (sum.self_ref(), number, response);
        Process::spawn(job, |(sum, number, response), _: Mailbox<()>| {
            sum.shutdown();
            sleep(BRIEFLY);
            response.send_response(number);
        });
    }
}
