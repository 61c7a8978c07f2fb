#![no_main]

corelane_fuzz::fuzzer!(protocol);
