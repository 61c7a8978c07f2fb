//! Tests of share partitions.
