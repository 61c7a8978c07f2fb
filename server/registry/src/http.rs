//! The HTTP side of a request: login, body, time limit, media types and the form of errors.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE, ORIGIN, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use corelane_audit::Actor;
use corelane_tokio_client::{Attempts, Cluster};
use serde_json::json;
use tokio::time::timeout;

use crate::error::{Code, Error, Result};
use crate::limits::{BODY_BYTES_MAX, REQUEST_TIME_MAX};
use crate::logins::Logins;
use crate::store::Store;
use crate::{api, audit};

/// The media types of responses, the preferred one first.
const MEDIA_TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];

/// The settings of a registry.
#[derive(Clone, Debug)]
pub struct Options {
    /// How the brokers are reached.
    pub cluster: Cluster,
    /// The SASL mechanisms by which users log in there. Without any, everybody shares one client.
    pub mechanisms: Vec<String>,
    /// The limit on wrong passwords.
    pub attempts: Attempts,
    /// The topic that stores the schemas. The first change creates it.
    pub topic: String,
}

struct Registry {
    logins: Logins,
    store: Store,
}

/// The REST API. It connects to the brokers at its first request.
///
/// Requests should carry the peer's `SocketAddr` as an extension, to limit login attempts.
pub fn router(options: Options) -> Router {
    let Options { cluster, mechanisms, attempts, topic } = options;
    let registry = Registry { logins: Logins::new(cluster, mechanisms, attempts), store: Store::new(topic) };
    Router::new().fallback(respond).with_state(Arc::new(registry))
}

/// An error of the server around the registry, in the form of the registry's own.
pub fn error_response(status: StatusCode, message: &str) -> Response {
    let headers = [(CONTENT_TYPE, MEDIA_TYPES[0]), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (status, headers, json!({"error_code": status.as_u16(), "message": message}).to_string()).into_response()
}

async fn respond(State(registry): State<Arc<Registry>>, request: Request) -> Response {
    let headers = [(CONTENT_TYPE, media_type(request.headers())), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    let method = request.method().clone();
    let uri = request.uri().clone();
    let mut actor = None;
    let served = timeout(REQUEST_TIME_MAX, registry.serve(request, &mut actor)).await;
    match served.unwrap_or_else(|_| Err(Error::timeout())) {
        Ok(body) => (headers, body).into_response(),
        Err(Error { code, message, .. }) => {
            if let Some(actor) = actor.filter(|_| audit::is_change(&method, uri.path())) {
                audit::refused(&actor, &method, uri.path(), code);
            }
            let status = StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            let challenge = (code == Code::Unauthorized).then_some([(WWW_AUTHENTICATE, r#"Basic realm="schemas""#)]);
            let body = json!({"error_code": code as u16, "message": message}).to_string();
            (status, headers, challenge, body).into_response()
        }
    }
}

impl Registry {
    /// Sets `actor` once the user is known.
    async fn serve(&self, request: Request, actor: &mut Option<Arc<Actor>>) -> Result<String> {
        let _reload = self.store.reload_after_panic();
        let (head, body) = request.into_parts();
        // Any web page can make a browser post here, with the password that the browser remembers.
        if !head.method.is_safe() && head.headers.contains_key(ORIGIN) {
            return Err(Code::Forbidden.because("Web pages may not change the registry; send no Origin header."));
        }
        let (client, user) = self.logins.client(&head).await?;
        let actor = actor.insert(Arc::new(Actor::new(Some(&user), head.extensions.get().map(SocketAddr::ip), None)));
        if head.method == Method::GET && head.uri.path() == "/v1/metadata/id" {
            let id = client.metadata(Some(&[])).await?.cluster_id;
            let clusters = json!({"kafka-cluster": id.as_deref(), "schema-registry-cluster": "schema-registry"});
            return Ok(json!({"scope": {"path": [], "clusters": clusters}}).to_string());
        }
        let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
            Code::BodyTooLarge.because(format!(
                "The body is incomplete or larger than {BODY_BYTES_MAX} bytes; split a large schema by references."
            ))
        })?;
        self.store.run(&client, actor, api::Request::new(head.method, &head.uri, body)?).await
    }
}

fn media_type(headers: &HeaderMap) -> &'static str {
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    MEDIA_TYPES.into_iter().find(|name| accepted.contains(name)).unwrap_or(MEDIA_TYPES[0])
}
