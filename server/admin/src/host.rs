//! Keeps foreign web pages away from a listener that only this machine reaches.
//!
//! A page can have its own host name resolve to 127.0.0.1 and then read what a local listener says (DNS rebinding). The
//! browser still names the page's host in the request.

use std::net::Ipv4Addr;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::HOST;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// Refuses requests that name another host than this machine.
pub(crate) async fn only_local(request: Request, next: Next) -> Response {
    match request.headers().get(HOST) {
        // Only browsers matter here, and they always name a host.
        None => next.run(request).await,
        Some(host) if host.to_str().is_ok_and(is_local) => next.run(request).await,
        Some(_) => (StatusCode::FORBIDDEN, "this address is served to localhost only; ask for it by that name\n")
            .into_response(),
    }
}

fn is_local(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.eq_ignore_ascii_case("localhost") || name == "[::1]" || name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_this_machine_are_local() {
        for host in ["localhost", "LocalHost:8080", "127.0.0.1:8080", "127.4.0.9", "[::1]:8080", "[::1]"] {
            assert!(is_local(host), "{host}");
        }
        for host in ["", "example.com", "localhost.example.com:8080", "127.0.0.1.example.com", "10.0.0.1", "[::2]:80"] {
            assert!(!is_local(host), "{host}");
        }
    }
}
