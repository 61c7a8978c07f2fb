//! DescribeProducers in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeProducersRequest, describe_producers_request};
use corelane_simulation::client::Link;

use crate::{append, create, text};

pub(crate) async fn describe_producers(version: i16, link: &mut Link) {
    let topic = create(link, format!("producers-{version}"), 1).await;
    append(link, &topic, 0, "by nobody").await;
    let requested = describe_producers_request::TopicRequest { name: text(&topic.name), partition_indexes: vec![0, 7] };
    let request = DescribeProducersRequest { topics: vec![requested] };
    let answer = link.call(version, &request).await.expect("is answered");
    let [here, none] = answer.topics[0].partitions.as_slice() else { panic!("two partitions were asked for") };
    // A batch without a producer id leaves no producer state; tests/protocol covers a batch with an id.
    assert_eq!((here.partition_index, here.error_code, here.active_producers.len()), (0, ErrorCode::NONE, 0));
    assert_eq!(none.error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}
