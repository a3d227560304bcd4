#![no_main]
#[path = "../file_channel.rs"]
mod file_channel;

libfuzzer_sys::fuzz_target!(|script: &[u8]| {
    file_channel::download(script);
});
