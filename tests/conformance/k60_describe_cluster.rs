//! DescribeCluster in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::{DescribeClusterRequest, MetadataRequest};
use corelane_simulation::client::Link;

use crate::{CLUSTER_OPERATIONS, NO_OPERATIONS};

pub(crate) async fn describe_cluster(version: i16, link: &mut Link) {
    for (include_operations, operations) in [(false, NO_OPERATIONS), (true, CLUSTER_OPERATIONS)] {
        let request =
            DescribeClusterRequest { include_cluster_authorized_operations: include_operations, ..Default::default() };
        let answer = link.call(version, &request).await.expect("is answered");
        assert_eq!((answer.error_code, answer.endpoint_type, answer.brokers.len()), (ErrorCode::NONE, 1, 1));
        let broker = &answer.brokers[0];
        assert_eq!((&*broker.host, broker.port, broker.is_fenced), ("127.0.0.1", 9092, false));
        assert_eq!(answer.controller_id, broker.broker_id);
        assert_eq!(answer.cluster_authorized_operations, operations);
        let metadata = link.call(12, &MetadataRequest::default()).await.expect("is answered");
        assert_eq!(metadata.cluster_id.as_deref(), Some(&*answer.cluster_id), "one cluster id");
    }
    if version >= 1 {
        for (endpoint_type, code) in
            [(2, ErrorCode::MISMATCHED_ENDPOINT_TYPE), (9, ErrorCode::UNSUPPORTED_ENDPOINT_TYPE)]
        {
            let request = DescribeClusterRequest { endpoint_type, ..Default::default() };
            let answer = link.call(version, &request).await.expect("is answered");
            assert_eq!(answer.error_code, code);
        }
    }
}
