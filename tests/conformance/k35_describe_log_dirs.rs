//! DescribeLogDirs in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeLogDirsRequest, describe_log_dirs_request};
use corelane_simulation::client::Link;

use crate::{append, create, text};

pub(crate) async fn describe_log_dirs(version: i16, link: &mut Link) {
    let topic = create(link, format!("size-{version}"), 2).await;
    append(link, &topic, 1, "some").await;
    let named = describe_log_dirs_request::DescribableLogDirTopic { topic: text(&topic.name), partitions: vec![1, 7] };
    let request = DescribeLogDirsRequest { topics: Some(vec![named]) };
    let answer = link.call(version, &request).await.expect("is answered");
    let [directory] = answer.results.as_slice() else { panic!("one directory") };
    assert_eq!(
        (answer.error_code, directory.error_code, directory.is_cordoned),
        (ErrorCode::NONE, ErrorCode::NONE, false)
    );
    assert!(directory.log_dir.starts_with('/'));
    assert_eq!(directory.topics.len(), 1);
    let [partition] = directory.topics[0].partitions.as_slice() else { panic!("one of the two exists") };
    assert_eq!((partition.partition_index.0, partition.offset_lag, partition.is_future_key), (1, 0, false));
    assert!(partition.partition_size > 61, "a batch is there");
    let reports_space = version >= 4;
    assert_eq!((directory.total_bytes > 0, directory.usable_bytes > 0), (reports_space, reports_space));
    let answer = link.call(version, &DescribeLogDirsRequest { topics: None }).await.expect("is answered");
    let found = answer.results[0].topics.iter().find(|found| *found.name == *topic.name).expect("is among all");
    assert_eq!(found.partitions.len(), 2);
}
