//! FindCoordinator in each version.

use corelane_core::protocol::ErrorCode;
use corelane_core::protocol::messages::FindCoordinatorRequest;
use corelane_simulation::client::Link;

use crate::text;

const NODE: i32 = 1;

pub(crate) async fn find_coordinator(version: i16, link: &mut Link) {
    for (kind, code) in
        [(0, ErrorCode::NONE), (1, ErrorCode::NONE), (2, ErrorCode::INVALID_REQUEST), (9, ErrorCode::INVALID_REQUEST)]
    {
        if version < 1 && kind != 0 {
            continue;
        }
        let several = version >= 4;
        let key = text("of-a-group");
        let request = FindCoordinatorRequest {
            key: if several { "".into() } else { key.clone() },
            key_type: kind,
            coordinator_keys: if several { vec![key, text("other")] } else { Vec::new() },
        };
        let answer = link.call(version, &request).await.expect("is answered");
        let (error, node, host) = if several {
            let keys: Vec<_> = answer.coordinators.iter().map(|found| &*found.key).collect();
            assert_eq!(keys, ["of-a-group", "other"]);
            let first = &answer.coordinators[0];
            (first.error_code, first.node_id, first.host.clone())
        } else {
            (answer.error_code, answer.node_id, answer.host.clone())
        };
        assert_eq!(error, code);
        assert_eq!((node.0, host.is_empty()), if code.is_none() { (NODE, false) } else { (-1, true) });
    }
}
