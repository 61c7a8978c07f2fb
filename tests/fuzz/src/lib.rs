//! Fuzz targets: everything that reads bytes from a socket, from a disk after a crash, or from a user's file.
//!
//! A [`Target`] is a plain function over bytes, with a bound on its memory. The tests run the targets on fixed
//! mutations. `tests/fuzz/run` runs them under libFuzzer, with one [`Fuzzer`] for the targets of each module.

pub mod allocation;
mod fuzzer;
pub mod jaas;
pub mod key_stores;
pub mod properties;
pub mod protocol;
pub mod records;
pub mod schemas;
mod target;

pub use fuzzer::Fuzzer;
pub use target::{Target, from_hex};
