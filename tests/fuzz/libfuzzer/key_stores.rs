#![no_main]

corelane_fuzz::fuzzer!(key_stores);
