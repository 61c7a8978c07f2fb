//! Sends from memory that is reused.

use std::io::Read;
use std::net::TcpStream;
use std::pin::pin;
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;

use super::network::pattern;
use super::{on_shard, received};
use crate::sys::Sys;
use crate::task_sync::{Either, first_of};

#[test]
fn a_peer_that_stops_reading_holds_no_slice_and_later_gets_every_byte() {
    on_shard(|sys| async move {
        let listener = sys.listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut peer = TcpStream::connect(sys.local_address(&listener)).unwrap();
        let connection = sys.adopt(sys.accept(&listener).await.unwrap().0).unwrap();
        let bytes = Bytes::from(pattern(100_000, 1));
        let mut sent = Vec::new();
        let (sender, receiver) = mpsc::channel();
        loop {
            let mut send = pin!(sys.send_some(&connection, vec![bytes.clone()]));
            match first_of(send.as_mut(), sys.sleep_until(sys.now().plus_ms(20))).await {
                Either::First(count) => sent.extend_from_slice(&bytes[..count.unwrap()]),
                Either::Second(()) => {
                    assert!(bytes.is_unique(), "the send that waits has kept its slice");
                    let mut all = vec![0; sent.len()];
                    thread::spawn(move || sender.send(peer.read_exact(&mut all).map(|()| (all, peer))));
                    assert_eq!(send.await.unwrap(), 0);
                    break;
                }
            }
        }
        assert!(received(&sys, &receiver).await.unwrap().0 == sent);
    });
}
