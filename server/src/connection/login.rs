//! Logins on a listener with SASL.
//!
//! Until a client has logged in, its requests are served here, one at a time: ApiVersions, SaslHandshake, and then the
//! mechanism's tokens, in SaslAuthenticate requests or, after version 0 of SaslHandshake, as bare frames. Anything else
//! closes the connection. Re-authentication on the same connection (KIP-368) is served here too.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use corelane_audit::{Actor, Protocol};
use corelane_core::base::Timestamp;
use corelane_core::config::SaslConfig;
use corelane_core::limits::{LOGIN_MS_MAX, LOGIN_TOTAL_MS_MAX};
use corelane_core::metadata::MetadataImage;
use corelane_core::protocol::wire::{Frame, next_frame};
use corelane_core::protocol::{ApiKey, ErrorCode, KafkaString};
use corelane_core::security::Principal;
use corelane_core::security::oauth::{Bearer, KeySet, TokenError};
use corelane_core::security::sasl::scram::hidden_salt;
use corelane_core::security::sasl::{Exchange, Hash, Mechanism, PlainUsers, ScramCredential, Step, Users, gssapi};
use corelane_core::security::tokens::TokenLogin;

use super::End;
use super::large::{self, LargeRequest, wait_for_memory};
use super::responses::ResponseQueue;
use super::table::Connections;
use crate::api::{self, k17_sasl_handshake, k36_sasl_authenticate};
use crate::request::memory_budget::requests::RequestMemory;
use crate::request::peer::{LoginSession, Peer};
use crate::request::response::{Piece, Response};
use crate::request::{Request, ServeError};
use crate::shard::calls::RenewTokenKeys;
use crate::shard::topology::FIRST_SHARD;
use crate::shard::{Shard, ShardCatalog, ShardSys};
use crate::task_sync::Progress;
use crate::transport::Transport;

/// The credentials that logins on one listener are checked against.
struct KnownUsers<'a> {
    sasl: &'a SaslConfig,
    catalog: ShardCatalog,
    /// The image with the SCRAM credentials.
    rights: Arc<MetadataImage>,
    /// The keys that verify bearer tokens.
    keys: Option<Arc<KeySet>>,
    /// The delegation token that the client names.
    token: Option<TokenLogin>,
    now: Timestamp,
    /// Set when a bearer token names an unknown key.
    lacks_key: Cell<bool>,
}

impl Users for KnownUsers<'_> {
    fn plain(&self) -> &PlainUsers {
        &self.sasl.plain_users
    }

    fn scram(&self, name: &str, hash: Hash) -> Option<ScramCredential> {
        self.rights.scram_credential(name, hash)
    }

    /// The cluster id is random, and only authenticated clients can request it.
    fn secret(&self) -> &[u8] {
        self.catalog.start.cluster_id.as_bytes()
    }

    fn token(&self) -> Option<&TokenLogin> {
        self.token.as_ref()
    }

    fn bearer(&self, token: &str) -> Result<Bearer, &'static str> {
        let oauth = self.sasl.oauth.as_ref().ok_or("the listener takes no tokens")?;
        let keys = match &oauth.keys {
            Some(_) => Some(self.keys.as_deref().ok_or("there are no keys to check tokens by")?),
            None => None,
        };
        oauth.rules.check(token, keys, self.now).map_err(|error| match error {
            TokenError::Invalid(reason) => reason,
            TokenError::UnknownKey => {
                self.lacks_key.set(true);
                "no key has the id that the token names"
            }
        })
    }
}

/// Why a login has failed.
struct Refusal {
    /// `None` closes the connection without an answer. Clients then try again, as they do with Kafka.
    client_message: Option<String>,
    /// For the broker's log.
    reason: String,
}

/// A login on one connection.
pub(super) struct Login<'a, S: ShardSys> {
    pub(super) shard: &'a Shard<S>,
    pub(super) connections: &'a Connections<S>,
    pub(super) transport: &'a Transport<S>,
    pub(super) responses: &'a Rc<ResponseQueue<S>>,
    /// The client. It is anonymous unless it re-authenticates.
    pub(super) peer: &'a Rc<Peer>,
    pub(super) sasl: &'a SaslConfig,
    /// The memory of large frames. The handshake and the mechanism may keep these until the login ends.
    pub(super) memory: RefCell<Vec<RequestMemory>>,
    pub(super) progress: Progress,
}

impl<S: ShardSys> Login<'_, S> {
    /// Serves requests until the client has logged in. `buffer` holds the unprocessed bytes, on entry and on return.
    pub(super) async fn run(&self, buffer: &mut BytesMut) -> Result<(Principal, LoginSession), End<S>> {
        let in_time = async {
            let mut allows_api_versions = true;
            loop {
                let request = self.request(buffer).await?;
                match request.key {
                    ApiKey::ApiVersions if allows_api_versions => {
                        allows_api_versions = !api::is_served(&request);
                        self.serve(request).await;
                        // An unsupported version may be repeated, so it gains no time.
                        if !allows_api_versions {
                            self.progress.step(self.shard.sys.now());
                        }
                    }
                    ApiKey::SaslHandshake => return self.authenticate(request, buffer).await,
                    _ => return Err(self.refuse(format!("{} came before authentication", request.key.name())).await),
                }
            }
        };
        self.within_time(in_time).await
    }

    /// Re-authenticates a client that has sent this SaslHandshake. Its principal must not change.
    pub(super) async fn renew(&self, handshake: Request, buffer: &mut BytesMut) -> Result<LoginSession, End<S>> {
        let begun_at = self.shard.sys.now();
        let (_, session) = self.within_time(self.authenticate(handshake, buffer)).await?;
        Ok(LoginSession { renewed_at: Some(begun_at), ..session })
    }

    /// Closes the connection if `login` takes too long.
    async fn within_time<T>(&self, login: impl Future<Output = Result<T, End<S>>>) -> Result<T, End<S>> {
        let sys = &self.shard.sys;
        let mut due = pin!(self.progress.timeout(sys, LOGIN_MS_MAX, LOGIN_TOTAL_MS_MAX));
        let mut login = pin!(login);
        let mut is_late = false;
        let outcome = poll_fn(|context| {
            if !is_late && due.as_mut().poll(context).is_ready() {
                is_late = true;
                // This ends any receive or send that waits for the client.
                self.responses.close();
            }
            login.as_mut().poll(context)
        });
        match outcome.await {
            Err(End::Client) if is_late => Err(End::Broker("the client did not authenticate in time".to_owned())),
            outcome => outcome,
        }
    }

    async fn authenticate(
        &self,
        handshake: Request,
        buffer: &mut BytesMut,
    ) -> Result<(Principal, LoginSession), End<S>> {
        let name = k17_sasl_handshake::mechanism(&handshake).map_err(malformed)?;
        let enabled = self.sasl.mechanisms.keys().map(|mechanism| mechanism.name());
        let chosen = Mechanism::parse(&name).and_then(|known| Some((known, *self.sasl.mechanisms.get(&known)?)));
        let Some((mechanism, reauth_ms)) = chosen else {
            let actor = Actor::new(None, Some(self.peer.origin.peer), handshake.client_id.as_deref());
            corelane_audit::failed_login(Protocol::Kafka, actor, &name);
            self.pause().await;
            let answer = k17_sasl_handshake::answer(&handshake, ErrorCode::UNSUPPORTED_SASL_MECHANISM, enabled);
            self.respond(&handshake, answer.map_err(malformed)?).await;
            return Err(End::Broker(
                "authentication failed: the listener does not have the client's mechanism".to_owned(),
            ));
        };
        let answer = k17_sasl_handshake::answer(&handshake, ErrorCode::NONE, enabled).map_err(malformed)?;
        self.respond(&handshake, answer).await;
        if self.peer.login.get().is_some_and(|session| session.mechanism != mechanism) {
            self.frame(buffer).await?;
            return Err(self.refuse("a client cannot change its mechanism".to_owned()).await);
        }

        let mut exchange = Exchange::new(mechanism, self.shard.random_bits());
        let mut claimed = None;
        let actor = |user: Option<&str>| Actor::new(user, Some(self.peer.origin.peer), handshake.client_id.as_deref());
        loop {
            // Since version 1 of the handshake, tokens are in requests.
            let (token, request) = if handshake.version == 0 {
                (self.frame(buffer).await?, None)
            } else {
                let request = self.request(buffer).await?;
                if request.key != ApiKey::SaslAuthenticate {
                    return Err(self.refuse(format!("{} came during authentication", request.key.name())).await);
                }
                (k36_sasl_authenticate::token(&request).map_err(malformed)?, Some(request))
            };
            claimed = claimed.or_else(|| exchange.claimed_name(&token));
            let outcome = self.step(mechanism, &mut exchange, &token).await;
            let outcome = outcome.and_then(|step| self.check_same_principal(step));
            let (token, done) = match outcome {
                Ok(Step::Continue(token)) => (token, None),
                Ok(Step::Done(principal, token, ends_at)) => {
                    (token, Some((principal, self.lifetime_ms(reauth_ms, ends_at))))
                }
                Err(Refusal { client_message, reason }) => {
                    corelane_audit::failed_login(Protocol::Kafka, actor(claimed.as_deref()), mechanism.name());
                    self.pause().await;
                    if let Some((request, client_message)) = request.as_ref().zip(client_message) {
                        self.respond(
                            request,
                            k36_sasl_authenticate::refuse(request, client_message).map_err(malformed)?,
                        )
                        .await;
                    }
                    let (name, peer) = (mechanism.name(), self.peer.origin.peer);
                    return Err(End::Broker(format!("authentication by {name} from {peer} failed: {reason}")));
                }
            };
            let lifetime_ms = done.as_ref().and_then(|(_, lifetime_ms)| *lifetime_ms);
            match &request {
                Some(request) => {
                    let answer = k36_sasl_authenticate::answer(request, token, lifetime_ms.unwrap_or_default())
                        .map_err(malformed)?;
                    self.respond(request, answer).await;
                }
                // Without a request, the last step of GSSAPI has no answer.
                None if done.is_some() && mechanism == Mechanism::Gssapi => {}
                None => {
                    let size = i32::try_from(token.len()).unwrap_or(i32::MAX).to_be_bytes();
                    let pieces = [Bytes::copy_from_slice(&size), token].map(Piece::Bytes);
                    self.respond(&handshake, Response::Frame(pieces.into(), None)).await;
                }
            }
            if let Some((principal, _)) = done {
                corelane_audit::login(|| actor(Some(&principal.name)), mechanism.name());
                let ends_at = lifetime_ms.map(|ms| self.shard.sys.now().plus_ms(ms));
                return Ok((principal, LoginSession { mechanism, ends_at, renewed_at: None }));
            }
        }
    }

    /// Takes the client's next message.
    async fn step(&self, mechanism: Mechanism, exchange: &mut Exchange, token: &Bytes) -> Result<Step, Refusal> {
        if let (Exchange::Gssapi(exchange), Some(config)) = (&mut *exchange, &self.sasl.kerberos)
            && exchange.awaits_ticket()
        {
            let tickets = &self.connections.services.security.tickets;
            return tickets.check(self.shard, self.peer, config, exchange, token).await.map_err(|error| Refusal {
                client_message: (!error.is_retriable).then(|| gssapi::REFUSAL.to_owned()),
                reason: error.message,
            });
        }
        let mut users = self.users();
        if let Some((id, hash)) = exchange.token_id(token) {
            users.token = self.token(id, hash).await;
        }
        let mut outcome = exchange.step(token, &users);
        if users.lacks_key.get() {
            // The identity provider may have rotated its keys.
            let keeper = if self.shard.is_control() { self.shard.sys.control() } else { FIRST_SHARD };
            self.shard.call(keeper, RenewTokenKeys(self.peer.origin.listener)).await;
            *exchange = Exchange::new(mechanism, self.shard.random_bits());
            outcome = exchange.step(token, &self.users());
        }
        outcome.map_err(|error| Refusal { client_message: Some(error.client_message), reason: error.reason.to_owned() })
    }

    fn users(&self) -> KnownUsers<'_> {
        KnownUsers {
            sasl: self.sasl,
            catalog: self.shard.catalog(),
            rights: self.shard.with_rights(Arc::clone),
            keys: self.connections.services.security.token_keys.borrow().get(self.peer.origin.listener).cloned(),
            now: self.shard.sys.wall(),
            token: None,
            lacks_key: Cell::new(false),
        }
    }

    /// Looks up a delegation token that has not expired.
    async fn token(&self, id: String, hash: Hash) -> Option<TokenLogin> {
        let (catalog, rules) = (self.shard.catalog(), self.shard.settings.config.token_rules()?);
        let token = self.shard.with_rights(|image| image.delegation_token(&id).cloned())?;
        let expires_at = Timestamp(token.expiration_timestamp);
        let owner = KafkaString::copied(token.owner.strip_prefix("User:")?);
        if expires_at < self.shard.sys.wall() {
            return None;
        }
        let salt = hidden_salt(hash, &id, catalog.start.cluster_id.as_bytes());
        let credential = self.shard.sys.spawn_blocking(move || rules.credential(&id, hash, salt)).await;
        Some(TokenLogin { credential, owner, expires_at })
    }

    /// The session lifetime: the configured limit or the time until the token expires, whichever is shorter.
    fn lifetime_ms(&self, reauth_ms: Option<u64>, ends_at: Option<Timestamp>) -> Option<u64> {
        let now = self.shard.sys.wall();
        let left_ms = ends_at.map(|end| u64::try_from(end.0.saturating_sub(now.0)).unwrap_or_default());
        left_ms.into_iter().chain(reauth_ms).min()
    }

    /// Rejects a re-authentication that changes the principal.
    fn check_same_principal(&self, step: Step) -> Result<Step, Refusal> {
        let before = self.peer.principal();
        match &step {
            Step::Done(now, ..) if self.peer.login.get().is_some() && *now != *before => {
                let (before, now) = (&before.name, &now.name);
                let client_message =
                    format!("Cannot change principals during re-authentication from User.{before}: User.{now}");
                Err(Refusal {
                    client_message: Some(client_message),
                    reason: "a client cannot become another user".into(),
                })
            }
            _ => Ok(step),
        }
    }

    /// Receives the next frame. A large one first needs memory from the shard's login budget.
    async fn frame(&self, buffer: &mut BytesMut) -> Result<Bytes, End<S>> {
        let Self { shard, transport, responses, .. } = *self;
        let mut large = LargeRequest::default();
        loop {
            let missing_bytes = match next_frame(buffer, self.sasl.request_bytes_max) {
                Ok(Frame::Complete(frame)) => {
                    self.memory.borrow_mut().extend(large.complete(buffer, shard.sys.recent()));
                    shard.sys.pace().await;
                    return Ok(frame);
                }
                Ok(Frame::Incomplete { missing_bytes }) => missing_bytes,
                Err(error) => return Err(End::Broker(error.to_string())),
            };
            let receivable_bytes =
                match large.step(&self.connections.login_budget, buffer, missing_bytes, shard.sys.now(), &mut 0) {
                    large::Step::Receive { missing } => missing,
                    large::Step::Wait { bytes } => {
                        let memory = wait_for_memory(shard, &self.connections.login_budget, responses, bytes).await;
                        large.grow(memory.ok_or(End::Client)?, buffer, missing_bytes, shard.sys.now(), &mut 0)
                    }
                };
            let (received, more) = transport.receive(std::mem::take(buffer), receivable_bytes).await;
            *buffer = more;
            if !matches!(received, Ok(bytes) if bytes > 0) || responses.is_closed() {
                return Err(End::Client);
            }
            responses.liveness.active(shard.sys.now());
        }
    }

    async fn request(&self, buffer: &mut BytesMut) -> Result<Request, End<S>> {
        let frame = self.frame(buffer).await?;
        match api::parse(frame, self.peer, self.shard) {
            Ok(request) => Ok(request),
            Err(error) => Err(self.refuse(error.to_string()).await),
        }
    }

    /// Serves a request as after a login.
    async fn serve(&self, request: Request) {
        let key = request.key;
        let version = request.version;
        let begun = self.shard.sys.now();
        self.shard.counters.requests.begun(key, version);
        let number = self.responses.push(key, 0, begun);
        let response = api::serve(Rc::clone(&self.connections.services), request).await;
        self.responses.complete(number, response, self.shard.sys.now());
        self.responses.flush().await;
    }

    async fn respond(&self, request: &Request, response: Response<S::File>) {
        let now = self.shard.sys.now();
        self.progress.step(now);
        self.shard.counters.requests.begun(request.key, request.version);
        let number = self.responses.push(request.key, 0, now);
        self.responses.complete(number, response, now);
        self.responses.flush().await;
    }

    /// Delays a failure, to slow down password guessing.
    async fn pause(&self) {
        let sys = &self.shard.sys;
        sys.sleep_until(sys.now().plus_ms(self.sasl.failure_delay_ms)).await;
    }

    /// Closes the connection without a response, after the failure delay.
    async fn refuse(&self, why: String) -> End<S> {
        self.pause().await;
        End::Broker(why)
    }
}

fn malformed<S: ShardSys>(error: ServeError) -> End<S> {
    End::Broker(match error {
        ServeError::Decode(error) => format!("malformed request: {error}"),
        ServeError::Encode(error) => format!("a response could not be encoded: {error}"),
        ServeError::Memory { bytes, .. } => format!("an authentication request would take {bytes} bytes of memory"),
        ServeError::Stopped(_) => "an authentication response would take too much memory".to_owned(),
        ServeError::Rejected(error, _) | ServeError::Abandoned(error) => error.message,
    })
}
