//! The reasons that the broker logs when it closes a connection.

use std::fmt;
use std::sync::mpsc::{Sender, channel};

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// Runs a simulated broker on this thread, and returns the reasons in log order.
pub fn of_closes(run: impl FnOnce()) -> Vec<String> {
    let (sender, reasons) = channel();
    // With a single subscriber in the process, the first thread to reach an event decides for all threads whether it is
    // logged. With two, tracing checks the subscriber of each thread.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    tracing::subscriber::with_default(tracing_subscriber::registry().with(Reasons(sender)), run);
    reasons.try_iter().collect()
}

struct Reasons(Sender<String>);

impl<S: Subscriber> Layer<S> for Reasons {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "corelane_server::connection" {
            event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
                if field.name() == "why" {
                    self.0.send(format!("{value:?}")).expect("the receiver outlives the run");
                }
            });
        }
    }
}
