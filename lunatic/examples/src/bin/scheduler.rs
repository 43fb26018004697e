//! Start this on several nodes: one of them runs the jobs, and if it dies, the next one does.
//! lunatic-rs does not declare `lead`, which only lunatic with callsign has.

#[link(wasm_import_module = "lunatic::registry")]
extern "C" {
    fn lead(name: *const u8, name_len: usize) -> u64;
}

#[link(wasm_import_module = "lunatic::process")]
extern "C" {
    fn sleep_ms(ms: u64);
}

fn main() {
    let name = "scheduler";
    let token = unsafe { lead(name.as_ptr(), name.len()) };
    for job in 1.. {
        println!("job {job} with token {token}");
        unsafe { sleep_ms(1000) };
    }
}
