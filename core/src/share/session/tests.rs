//! Tests of share sessions.
