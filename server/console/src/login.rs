//! Logging in and out.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use askama::Template;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Response};
use corelane_audit::{Actor, Protocol};

use crate::failure::{Failure, Result};
use crate::guard::header;
use crate::input::Input;
use crate::layout::{self, Layout};
use crate::limits::LOGIN_BYTES_MAX;
use crate::session::{Session, cookie_name, fingerprint};
use crate::text::Text;
use crate::{Console, Login, Options};

/// The one user of [`Login::Password`].
const ADMIN: &str = "admin";

#[derive(Template)]
#[template(path = "login.html")]
struct Form {
    next: Text,
    is_sasl: bool,
}

pub(crate) async fn form(State(console): State<Arc<Console>>, request: Request) -> Result<Response> {
    let input = Input::read(request, LOGIN_BYTES_MAX).await?;
    let form = Form { next: Text::new(input.get("next")), is_sasl: matches!(console.options.login, Login::Sasl(_)) };
    layout::html(&Layout { title: "Log in", content: &form.render()?, ..Layout::default() })
}

pub(crate) async fn log_in(State(console): State<Arc<Console>>, request: Request) -> Result<Response> {
    let address = request.extensions().get::<SocketAddr>().map(SocketAddr::ip);
    let is_https = console.options.is_https || header(request.headers(), "origin").starts_with("https://");
    let cookie = cookie_name(request.headers());
    let input = Input::read(request, LOGIN_BYTES_MAX).await?;
    let session = Session::new(input.required("user")?, input.get("password").to_owned());

    let attempt = console.options.attempts.begin(session.user.raw(), &session.password, address, Instant::now());
    let attempt = attempt.map_err(|error| Failure::new(StatusCode::TOO_MANY_REQUESTS, error))?;
    let actor = || Actor::new(Some(session.user.raw()), address, None);
    if !is_accepted(&console.options, &session).await? {
        attempt.refuse();
        corelane_audit::failed_login(Protocol::Http, actor(), "console");
        return Err(Failure::new(StatusCode::FORBIDDEN, "The user name or the password is wrong."));
    }
    attempt.accept();
    corelane_audit::login(actor, "console");

    let token = console.sessions.lock().await.begin(session)?;
    let cookie = format!("{cookie}={token}; Path=/; HttpOnly; SameSite=Lax{}", if is_https { "; Secure" } else { "" });
    Ok(([(SET_COOKIE, cookie)], layout::go_to(local_target(input.get("next")))).into_response())
}

pub(crate) async fn log_out(State(console): State<Arc<Console>>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    if let Some(session) = head.extensions.get::<Arc<Session>>() {
        console.sessions.lock().await.end(session);
    }
    let cookie = format!("{}=; Path=/; Max-Age=0", cookie_name(&head.headers));
    ([(SET_COOKIE, cookie)], layout::go_to("/login")).into_response()
}

async fn is_accepted(options: &Options, session: &Session) -> Result<bool> {
    match &options.login {
        _ if session.password.is_empty() => Ok(false),
        Login::Password(password) => {
            Ok(fingerprint(password) == fingerprint(&session.password) && session.user.raw() == ADMIN)
        }
        Login::Sasl(_) => match session.client(options).await {
            Err(failure) if failure.status == StatusCode::UNAUTHORIZED => Ok(false),
            result => result.map(|_| true),
        },
    }
}

/// Keeps a link to the login page from leading on to another site.
fn local_target(next: &str) -> &str {
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && next.starts_with('/') && !next.starts_with("//") { next } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_only_to_pages_of_the_console() {
        assert_eq!(local_target("/messages?topic=a%20b"), "/messages?topic=a%20b");
        for next in ["", "//a.invalid", "/\\a.invalid", "/\t/a.invalid", "javascript:1", "/\r\nx: y"] {
            assert_eq!(local_target(next), "/", "{next}");
        }
    }
}
