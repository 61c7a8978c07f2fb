//! Tests of a session against rustls's own client, with the byte stream split at random positions.

use std::io::{Read, Write};

use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::crypto::ring;
use rustls::pki_types::ServerName;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ClientConnection, RootCertStore, SupportedProtocolVersion};

use super::*;

struct Pair {
    server: Session,
    client: ClientConnection,
    /// The plaintext that the server has decrypted.
    received: BytesMut,
    /// The state of the random generator that picks the splits.
    state: u64,
}

impl Pair {
    fn new(version: &'static SupportedProtocolVersion, seed: u64) -> Self {
        #[expect(deprecated, reason = "see the listener")]
        let provider = Arc::new(ring::default_provider());
        let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone()).unwrap();
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], signing_key.into())
            .unwrap();
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        Self {
            server: Session::new(Arc::new(server)).unwrap(),
            client: ClientConnection::new(Arc::new(client), ServerName::try_from("localhost").unwrap()).unwrap(),
            received: BytesMut::new(),
            state: seed,
        }
    }

    fn draw(&mut self, max: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        1 + (self.state >> 33) as usize % max
    }

    /// Delivers the client's output to the server in pieces. The server may send between two of them.
    fn deliver(&mut self, mut between: impl FnMut(&mut Session) -> Bytes) {
        let mut sent = Vec::new();
        while self.client.wants_write() {
            self.client.write_tls(&mut sent).unwrap();
        }
        let mut sent = &sent[..];
        while !sent.is_empty() {
            let (piece, rest) = sent.split_at(self.draw(if sent.len() > 2_000 { 40_000 } else { 40 }).min(sent.len()));
            sent = rest;
            let mut buffer = self.server.receive_buffer(0);
            // This happens while the kernel has the buffer.
            let records = between(&mut self.server);
            self.answer(&records);
            buffer.extend_from_slice(piece);
            self.server.has_received(buffer);
            self.server.decrypt(&mut self.received, usize::MAX).unwrap();
        }
        let records = self.server.take_outgoing();
        self.answer(&records);
    }

    fn answer(&mut self, mut records: &[u8]) {
        while !records.is_empty() {
            self.client.read_tls(&mut records).unwrap();
            self.client.process_new_packets().unwrap();
        }
    }

    fn shake_hands(&mut self) {
        for _ in 0..4 {
            self.deliver(Session::take_outgoing);
        }
        assert!(!self.server.is_handshaking() && !self.client.is_handshaking());
    }

    fn read_by_client(&mut self, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        self.client.reader().read_exact(&mut bytes).unwrap();
        bytes
    }
}

#[test]
fn bytes_arrive_whole_both_ways_however_they_are_cut() {
    for (version, seed) in [(&TLS12, 1), (&TLS13, 2), (&TLS13, 3)] {
        let mut pair = Pair::new(version, seed);
        pair.shake_hands();
        for round in 0..20_u8 {
            let request = vec![round; pair.draw(20_000)];
            pair.client.writer().write_all(&request).unwrap();
            if round % 5 == 0 && version.version == rustls::ProtocolVersion::TLSv1_3 {
                // The answer to it goes out before the next record.
                pair.client.refresh_traffic_keys().unwrap();
            }
            let mut early = 0;
            pair.deliver(|server| {
                early += 1;
                server.encrypt(&mut VecDeque::from([Bytes::from_static(b"early")])).unwrap()
            });
            assert_eq!(pair.received.split(), request);
            assert_eq!(pair.read_by_client(5 * early), b"early".repeat(early));

            // More than one call encrypts, in slices of all sizes.
            let slices: Vec<Bytes> = (0..6).map(|slice| vec![slice; pair.draw(50_000)].into()).collect();
            let mut left = VecDeque::from(slices.clone());
            let mut seen = Vec::new();
            while !left.is_empty() {
                let records = pair.server.encrypt(&mut left).unwrap();
                assert!(records.len() < TLS_SEND_BYTES + 2 * RECORD_BYTES);
                let mut records = &records[..];
                while !records.is_empty() {
                    pair.client.read_tls(&mut records).unwrap();
                    pair.client.process_new_packets().unwrap();
                    let mut chunk = vec![0; 100_000];
                    while let Ok(read @ 1..) = pair.client.reader().read(&mut chunk) {
                        seen.extend_from_slice(&chunk[..read]);
                    }
                }
            }
            assert!(seen == slices.concat(), "{round}");
        }
    }
}

#[test]
fn a_buffer_with_little_room_gets_no_more_and_the_rest_is_kept() {
    let mut pair = Pair::new(&TLS13, 4);
    pair.shake_hands();
    pair.client.writer().write_all(&[7; 1_000]).unwrap();
    let mut sent = pair.server.receive_buffer(0);
    let mut records = Vec::new();
    pair.client.write_tls(&mut records).unwrap();
    sent.extend_from_slice(&records);
    pair.server.has_received(sent);
    let mut buffer = BytesMut::new();
    pair.server.decrypt(&mut buffer, 300).unwrap();
    assert_eq!((buffer.len(), pair.server.holds_more()), (300, true));
    pair.server.decrypt(&mut buffer, 600).unwrap();
    assert_eq!((buffer.len(), pair.server.holds_more()), (900, true));
    pair.server.decrypt(&mut buffer, 600).unwrap();
    assert_eq!((buffer.len(), pair.server.holds_more()), (1_000, false));
}

#[test]
fn the_client_is_told_the_end_and_why_there_was_one() {
    let mut pair = Pair::new(&TLS13, 5);
    pair.shake_hands();
    let last = pair.server.close();
    let mut last = &last[..];
    pair.client.read_tls(&mut last).unwrap();
    assert!(pair.client.process_new_packets().unwrap().peer_has_closed());

    let mut pair = Pair::new(&TLS13, 6);
    pair.shake_hands();
    pair.server.has_received(BytesMut::from(
        &[23, 3, 3, 0, 20, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20][..],
    ));
    pair.server.decrypt(&mut BytesMut::new(), 0).unwrap_err();
    let alert = pair.server.close();
    let mut alert = &alert[..];
    pair.client.read_tls(&mut alert).unwrap();
    let error = pair.client.process_new_packets().unwrap_err();
    assert!(matches!(error, rustls::Error::AlertReceived(rustls::AlertDescription::BadRecordMac)), "{error}");
}

#[test]
fn small_slices_fill_records_and_sessions_share_the_buffer_only_when_it_is_free() {
    /// The header, the content type and the tag of TLS 1.3.
    const OVERHEAD_BYTES: usize = 22;
    let mut pairs = [7, 8].map(|seed| Pair::new(&TLS13, seed));
    pairs.iter_mut().for_each(Pair::shake_hands);
    for _ in 0..20 {
        let in_flight = pairs.each_mut().map(|pair| {
            let sizes = [40, 0, 1_024].repeat(pair.draw(60));
            let slices: Vec<Bytes> = sizes.iter().map(|size| vec![pair.draw(255) as u8; *size].into()).collect();
            (slices.concat(), pair.server.encrypt(&mut slices.into()).unwrap())
        });
        for (pair, (plain, records)) in pairs.iter_mut().zip(in_flight) {
            assert_eq!(records.len(), plain.len() + plain.len().div_ceil(RECORD_BYTES) * OVERHEAD_BYTES);
            for (record, plain) in records.chunks(RECORD_BYTES + OVERHEAD_BYTES).zip(plain.chunks(RECORD_BYTES)) {
                pair.answer(record);
                assert!(pair.read_by_client(plain.len()) == plain);
            }
            assert_eq!(pair.server.outgoing.capacity(), 0);
        }
    }
    assert!(OUTGOING.with(|spare| spare.take(1)).try_reclaim(1_024), "the thread keeps the buffer");
}

#[test]
fn the_buffer_of_a_large_receive_goes_back_to_the_thread() {
    let mut pair = Pair::new(&TLS13, 9);
    pair.shake_hands();
    for (spare_bytes, kept_bytes) in [(TLS_RECEIVE_BYTES, TLS_KEPT_BUFFER_BYTES_MAX), (1 << 20, 0)] {
        pair.client.writer().write_all(&[7; 10_000]).unwrap();
        let mut records = Vec::new();
        pair.client.write_tls(&mut records).unwrap();
        for piece in records.chunks(3_000) {
            let mut buffer = pair.server.receive_buffer(spare_bytes);
            buffer.extend_from_slice(piece);
            pair.server.has_received(buffer);
            pair.server.decrypt(&mut pair.received, usize::MAX).unwrap();
        }
        assert_eq!(pair.received.split(), vec![7; 10_000]);
        assert_eq!((pair.server.incoming.capacity(), pair.server.receive_buffer(0).capacity()), (0, 0));
        assert_eq!(INCOMING.with(|spare| spare.take(0)).capacity(), kept_bytes);
    }
}
