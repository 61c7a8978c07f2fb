//! EndTxn in each version.

use corelane_core::base::Offset;
use corelane_core::protocol::ErrorCode;
use corelane_simulation::client::Link;

use crate::create;
use crate::transactions::{
    END_RAISES_EPOCH, PRODUCE_ADDED, PRODUCE_ADDING, Producer, VERSION_WITH_FENCE, aborted, add, end, producer,
    read_committed, write,
};

pub(crate) async fn end_txn(version: i16, link: &mut Link) {
    let topic = create(link, format!("end-{version}"), 1).await;
    let mut producer = producer(link, format!("end-{version}")).await;
    let raises = version >= END_RAISES_EPOCH;
    let nothing = end(link, version, &producer, true).await;
    assert_eq!(nothing.error_code, ErrorCode::INVALID_TXN_STATE);
    for (offset, committed) in [(0, true), (2, false)] {
        let sequence = if raises { 0 } else { i32::try_from(offset / 2).expect("is small") };
        // The previous transaction may still be completing.
        loop {
            let written = if raises {
                write(link, PRODUCE_ADDING, &producer, &topic, sequence).await
            } else {
                let added = add(link, 3, &producer, &[(&*topic.name, 0)]).await[0];
                if added.is_none() { write(link, PRODUCE_ADDED, &producer, &topic, sequence).await } else { added }
            };
            if written.is_none() {
                break;
            }
            assert_eq!(written, ErrorCode::CONCURRENT_TRANSACTIONS);
        }
        let fenced = end(link, version, &Producer { epoch: producer.epoch + 7, ..producer.clone() }, committed).await;
        let code =
            if version >= VERSION_WITH_FENCE { ErrorCode::PRODUCER_FENCED } else { ErrorCode::INVALID_PRODUCER_EPOCH };
        assert_eq!(fenced.error_code, code);
        let ended = end(link, version, &producer, committed).await;
        assert_eq!(ended.error_code, ErrorCode::NONE);
        if raises {
            assert_eq!((ended.producer_id.0, ended.producer_epoch.0), (producer.id, producer.epoch + 1));
            producer.epoch = ended.producer_epoch.0;
        } else {
            assert_eq!((ended.producer_id.0, ended.producer_epoch.0), (-1, -1), "not told in this version");
        }
        let part = read_committed(link, &topic).await;
        assert_eq!(part.high_watermark, Offset(offset + 2), "a record and a marker");
        assert_eq!(aborted(&part), if committed { vec![] } else { vec![(producer.id, offset)] });
    }
}
