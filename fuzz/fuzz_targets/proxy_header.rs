#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| tumen_sim::garbage::proxy_header(bytes));
