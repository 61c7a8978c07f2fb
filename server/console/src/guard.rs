//! The rules for every request: no changes from other sites, a time limit, error pages, and security headers.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use tokio::time::timeout;

use crate::failure::{Failure, Result};
use crate::limits::REQUEST_TIME_MAX;
use crate::session::Session;
use crate::text::Text;
use crate::{Console, layout, session};

const HEADERS: [(&str, &str); 4] = [
    ("content-security-policy", "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) async fn guard(State(console): State<Arc<Console>>, mut request: Request, next: Next) -> Response {
    let is_safe = request.method().is_safe();
    let wants_page = header(request.headers(), ACCEPT.as_str()).contains("text/html");
    let target = Text::new(request.uri().path_and_query().filter(|_| is_safe).map_or("/", |target| target.as_str()));
    let session = console.sessions.lock().await.find(session::token(request.headers()));
    if let Some(session) = &session {
        request.extensions_mut().insert(Arc::clone(session));
    }
    let refusal = if is_safe { None } else { check_change(request.headers(), session.as_deref()).err() };
    let mut response = if let Some(refusal) = refusal {
        refusal.into_response()
    } else {
        let late = "The request took too long. If it was a change, check whether it took effect before you repeat it.";
        let response = timeout(REQUEST_TIME_MAX, next.run(request)).await;
        response.unwrap_or_else(|_| Failure::unavailable(late).into_response())
    };
    if let Some(failure) = response.extensions_mut().remove::<Failure>() {
        let is_logged_out = failure.status == StatusCode::UNAUTHORIZED;
        if is_logged_out && let Some(session) = &session {
            console.sessions.lock().await.end(session);
        }
        if wants_page && is_logged_out {
            response = Redirect::to(&format!("/login?next={}", target.url())).into_response();
        } else if wants_page {
            response = layout::error_page(session.as_ref().map(|session| &session.user), &failure);
        }
    }
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// A header's value. A missing header is empty.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// A change must come from a page of the console, and act as the user whom that page names. Tabs share their cookie.
fn check_change(headers: &HeaderMap, session: Option<&Session>) -> Result<()> {
    if !is_same_origin(headers) {
        return Err(Failure::new(StatusCode::FORBIDDEN, "Only the console's own pages may send changes."));
    }
    let shown = header(headers, "corelane-user");
    match session.map(|session| &session.user).filter(|user| !shown.is_empty() && user.url() != shown) {
        Some(user) => Err(Failure::needs_reload(format!("this browser is now logged in as {user}"))),
        None => Ok(()),
    }
}

/// Browsers send `Sec-Fetch-Site` only by HTTPS and to localhost. Elsewhere `Origin` decides.
fn is_same_origin(headers: &HeaderMap) -> bool {
    match header(headers, "sec-fetch-site") {
        "" => {
            let origin = header(headers, ORIGIN.as_str()).split_once("://");
            origin.is_some_and(|(_, host)| host == header(headers, HOST.as_str()))
        }
        site => site == "same-origin",
    }
}
