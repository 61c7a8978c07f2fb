//! Clients that have not logged in take a bounded amount of memory, and none of the budget of users.

use bytes::Bytes;
use corelane_core::limits::{EXACT_RECEIVE_BYTES_MIN, LOGIN_MEMORY_BYTES_MAX, LOGIN_MS_MAX};
use corelane_core::protocol::messages::{MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use corelane_core::protocol::{ApiKey, ErrorCode};
use corelane_hostile::allocation::Mark;
use corelane_hostile::world::{Clients, frame_of, with_configured_broker};

const STRANGERS: usize = 40;
/// Far more than the buffers of the simulated network take, which count as memory too.
const FRAME_BYTES: usize = 8 * 1024 * 1024;
/// Memory that a connection holds outside the budget, nearly all of it in these buffers.
const CONNECTION_BYTES: usize = 1024 * 1024;

fn with_logins<F: Future<Output = ()> + 'static>(story: impl FnOnce(Clients) -> F) {
    let users = format!(
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="secret" user_long="{}";"#,
        long_password()
    );
    let settings = [
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
        ("sasl.server.max.receive.size", "10000000"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &users),
    ];
    with_configured_broker(1, &settings, story);
}

/// Makes the login frame large, as a large bearer token does.
fn long_password() -> String {
    "p".repeat(8 * EXACT_RECEIVE_BYTES_MIN)
}

async fn logs_in(clients: &Clients, user: &str, password: &str) {
    let mut link = clients.honest().await;
    let greeted = link.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await.expect("is answered");
    assert_eq!(greeted.error_code, ErrorCode::NONE);
    let token = SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0{password}").into() };
    assert_eq!(link.call(2, &token).await.expect("is answered").error_code, ErrorCode::NONE);
    assert!(link.call(12, &MetadataRequest::default()).await.is_ok());
}

/// Each stranger sends these bytes and then nothing.
fn strangers_take_little(bytes: Bytes) {
    with_logins(|clients| async move {
        logs_in(&clients, "ann", "secret").await;
        let mark = Mark::here();
        for _ in 0..STRANGERS {
            let (raw, bytes) = (clients.raw().await, bytes.clone());
            clients.spawn("stranger", async move {
                raw.send(bytes).await;
                while raw.receive().await.is_some() {}
            });
        }
        clients.sleep_ms(LOGIN_MS_MAX / 2).await;
        let peak_bytes = mark.peak_bytes();
        let bytes_max = LOGIN_MEMORY_BYTES_MAX + 2 * FRAME_BYTES + STRANGERS * CONNECTION_BYTES;
        assert!(peak_bytes <= bytes_max, "strangers hold {peak_bytes} bytes, of at most {bytes_max}");
        let meanwhile = clients.within_ms(LOGIN_MS_MAX / 10, logs_in(&clients, "ann", "secret")).await;
        assert!(meanwhile.is_some(), "an ordinary login waits for no memory");
        clients.sleep_ms(LOGIN_MS_MAX).await;
        logs_in(&clients, "long", &long_password()).await;
    });
}

/// A SaslHandshake with padding behind its body.
fn large_handshake() -> Bytes {
    let mut body = b"\0\x05PLAIN".to_vec();
    body.resize(FRAME_BYTES, 0);
    frame_of(ApiKey::SaslHandshake as i16, 1, 1, 1, &body).into()
}

#[test]
fn incomplete_frames_before_a_login_need_room_in_a_budget() {
    strangers_take_little(large_handshake().slice(..FRAME_BYTES - 1));
}

#[test]
fn a_large_handshake_keeps_its_room_until_the_login_ends() {
    strangers_take_little(large_handshake());
}
