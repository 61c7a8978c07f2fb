//! Connections that a shard opens itself.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpListener;
use std::thread;

use bytes::{Bytes, BytesMut};

use super::on_shard;
use crate::sys::Sys;

#[test]
fn a_shard_talks_to_a_server() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 4];
        stream.read_exact(&mut request).unwrap();
        stream.write_all(b"pong").unwrap();
        request
    });
    let answered = on_shard(move |sys| async move {
        let addresses = sys.resolve("127.0.0.1".to_owned(), port).await.unwrap();
        let connection = sys.connect(addresses[0]).await.unwrap();
        sys.send(&connection, vec![Bytes::from_static(b"ping")]).await.unwrap();
        let mut buffer = BytesMut::new();
        while buffer.len() < 4 {
            let (count, received) = sys.receive(&connection, buffer, 0).await;
            assert!(count.unwrap() > 0);
            buffer = received;
        }
        buffer
    });
    assert_eq!((&answered[..], &server.join().unwrap()), (&b"pong"[..], b"ping"));
}

#[test]
fn nobody_listens_or_the_host_is_unknown() {
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let (refused, unknown) = on_shard(move |sys| async move {
        let refused = sys.connect(([127, 0, 0, 1], port).into()).await.err().map(|error| error.kind());
        (refused, sys.resolve("no host\u{0}".to_owned(), port).await.is_err())
    });
    assert_eq!((refused, unknown), (Some(ErrorKind::ConnectionRefused), true));
}

#[test]
fn a_connection_that_nobody_waits_for_any_more_is_given_up() {
    // A listener whose backlog is full leaves further connections without an answer.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    on_shard(move |sys| async move {
        for _ in 0..3 {
            let deadline = sys.sleep_until(sys.now().plus_ms(1));
            crate::task_sync::first_of(sys.connect(address), deadline).await;
        }
    });
}
