//! The costliest mistakes of replication, as the toy can make them.

/// A mistake that the checks must find.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mistake {
    #[default]
    None,
    /// The high watermark follows a smaller ISR before the controller has agreed to it.
    HighWatermarkOfProposedIsr,
    /// The leader takes a follower's progress from the data sent to it, not from its next fetch offset.
    CountsWhatWasSent,
    /// After a crash the broker says that it had stopped cleanly.
    ClaimsCleanStop,
    /// A follower joins the ISR at the high watermark, though that lies before the leader's epoch.
    JoinsBelowEpochStart,
    /// A follower that was restarted counts as the one before.
    IgnoresBrokerEpochs,
    /// The high watermark moves while the ISR is smaller than `min.insync.replicas`.
    HighWatermarkBelowMinIsr,
    /// A new follower truncates its log to its high watermark, and ignores leader epochs.
    TruncatesToHighWatermark,
    /// Truncating a log leaves the entries of its epochs.
    KeepsTruncatedEpochs,
    /// Truncating a log leaves its producer state.
    KeepsTruncatedProducers,
    /// A follower stamps batches with the epoch in which it fetches them.
    StampsFetchedBatches,
    /// After an ambiguous response, the leader assumes that the ISR is unchanged.
    TakesBackIsr,
    /// An ISR change is not retried at a new controller.
    ForgetsIsrChange,
    /// A new epoch of the same leader does not reach the fetcher.
    KeepsFetcherEpoch,
    /// Heartbeats report the offset after the last applied metadata record, instead of that record's own.
    ReportsEndOffset,
    /// A snapshot is added to the existing image instead of replacing it.
    AddsSnapshot,
    /// Followers can fetch only up to the high watermark, like consumers.
    LimitsFollowersToHighWatermark,
}
