//! The token bucket with which Kafka limits controller mutations. It allows a burst after a quiet period.

use super::rate::Window;

/// Refills at a fixed rate, up to one window's worth of tokens. Taking tokens may leave it in debt.
#[derive(Clone, Copy, Debug)]
pub(super) struct TokenBucket {
    tokens: f64,
    filled_ms: u64,
}

impl Default for TokenBucket {
    /// A full bucket.
    fn default() -> Self {
        Self { tokens: f64::INFINITY, filled_ms: 0 }
    }
}

impl TokenBucket {
    fn fill(&mut self, window: Window, per_second: f64, now_ms: u64) {
        let tokens_max = per_second * (window.samples * window.sample_ms) as f64 / 1_000.0;
        let new = per_second * now_ms.saturating_sub(self.filled_ms) as f64 / 1_000.0;
        self.tokens = (self.tokens + new).min(tokens_max);
        self.filled_ms = now_ms;
    }

    pub(super) fn take(&mut self, window: Window, per_second: f64, amount: f64, now_ms: u64) {
        self.fill(window, per_second, now_ms);
        self.tokens -= amount;
    }

    /// Returns the time until the debt is repaid; 0 without debt.
    pub(super) fn debt_ms(&mut self, window: Window, per_second: f64, now_ms: u64) -> u64 {
        self.fill(window, per_second, now_ms);
        if self.tokens < 0.0 { (-self.tokens / per_second * 1_000.0).round().max(1.0) as u64 } else { 0 }
    }
}
