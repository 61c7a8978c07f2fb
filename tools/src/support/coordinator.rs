//! Tells the user why groups or transactions have no coordinator, where retries alone would wait in silence.

use corelane_blocking_client::driver::Driver;
use corelane_client::admin::{GROUP, TRANSACTION};
use corelane_client::{AdminCall, Destination, RequestError, admin};

use super::output::note;

/// Looks the coordinator up once, and prints a notice if its topic needs more brokers than the cluster has.
pub(crate) fn note_missing_replicas(driver: &mut Driver, destination: &Destination) -> Result<(), RequestError> {
    let (key, key_type, topic, setting) = match destination {
        Destination::Group(group) => (group, GROUP, "__consumer_offsets", "offsets.topic.replication.factor"),
        Destination::Transaction(id) => {
            (id, TRANSACTION, "__transaction_state", "transaction.state.log.replication.factor")
        }
        _ => return Ok(()),
    };
    let request = admin::coordinator(key_type, key).once();
    let response = request.read(&driver.settle(AdminCall::new(request.raw.clone(), driver.now()))?)?;
    if let Some(refusal) = response.error_message.filter(|message| lacks_brokers(message)) {
        note(format!(
            "corelane: waiting for the topic {topic}, which cannot be created: {refusal}\n\
             Start more brokers, or lower {setting} in the brokers' settings."
        ));
    }
    Ok(())
}

/// FindCoordinator has the same error code while the topic is being created. Only the message has the controller's
/// refusal, and that controller may be Kafka's.
fn lacks_brokers(message: &str) -> bool {
    message.contains("replication factor")
}
