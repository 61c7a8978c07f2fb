//! The users who log in by SCRAM: list, create, change a password, delete.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use askama::Template;
use axum::response::Response;
use corelane_client::{Destination, admin};
use corelane_core::compact::CompactSort;
use corelane_core::protocol::messages::DescribeUserScramCredentialsRequest;
use corelane_core::security::sasl::Hash;
use corelane_core::security::sasl::scram::ITERATIONS;
use corelane_tokio_client::Client;

use crate::Login;
use crate::context::Context;
use crate::failure::{Failure, Result, check, needs, only};
use crate::input::Input;
use crate::kafka::await_propagation;
use crate::layout::Pager;
use crate::session::random;
use crate::text::Text;

/// The hash function and the iterations of each credential of a user.
type Credentials = Vec<(Hash, i32)>;

#[derive(Template)]
#[template(path = "users.html")]
struct List<'a> {
    input: &'a Input,
    rows: Vec<(Text, Credentials)>,
    pager: Pager,
}

pub(super) async fn list(context: Context) -> Result<Response> {
    let input = &context.input;
    let mut rows = describe(&context.client).await?.into_iter().filter(|(user, _)| input.admits(user.raw())).collect();
    let pager = Pager::paginate(input, &mut rows)?;
    context.page("Users", "Users", List { input, rows, pager }).await
}

pub(super) async fn create(context: Context) -> Result<Response> {
    let user = context.input.required("user")?;
    if let Some(name) = user.raw().strip_prefix("User:") {
        return Err(Failure::invalid(format!("Only ACLs begin with \"User:\". Write {name}.")));
    }
    if describe(&context.client).await?.contains_key(&user) {
        return Err(Failure::invalid(format!("User {user} exists already. Use Change password in the list.")));
    }
    set_password(&context, &user, &[]).await?;
    finish(&context, &user, format!("Created user {user}.")).await
}

pub(super) async fn change_password(context: Context) -> Result<Response> {
    let user = context.input.name("user")?;
    set_password(&context, &user, &credentials(&context.client, &user).await?).await?;
    finish(&context, &user, format!("Set the password of user {user}.")).await
}

/// Sets the password for both mechanisms, so that no old password stays valid. A request can change only one of them.
async fn set_password(context: &Context, user: &Text, existing: &[(Hash, i32)]) -> Result<()> {
    let password = context.input.get("password");
    if password.is_empty() {
        return Err(Failure::invalid("Fill in the password."));
    }
    let iterations = existing.iter().map(|(_, iterations)| *iterations).fold(*ITERATIONS.start(), i32::max);
    let rounds = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
    for hash in Hash::ALL {
        let salt = u128::from_ne_bytes(random()?);
        alter(&context.client, admin::set_password(user.raw(), hash, password, rounds, salt)).await?;
    }
    Ok(())
}

pub(super) async fn delete(context: Context) -> Result<Response> {
    let user = context.input.name("user")?;
    for (hash, _) in credentials(&context.client, &user).await? {
        alter(&context.client, admin::delete_password(user.raw(), hash)).await?;
    }
    finish(&context, &user, format!("Deleted user {user}.")).await
}

/// Ends the sessions that rest on the old password.
async fn finish(context: &Context, user: &Text, notice: String) -> Result<Response> {
    await_propagation().await;
    if matches!(context.console.options.login, Login::Sasl(_)) {
        context.console.sessions.lock().await.end_all_of(user);
        context.console.replays.revoke(user);
    }
    context.done(notice, "/users").await
}

async fn credentials(client: &Client, user: &Text) -> Result<Credentials> {
    describe(client).await?.remove(user).ok_or_else(|| Failure::not_found(format!("There is no user \"{user}\".")))
}

async fn describe(client: &Client) -> Result<BTreeMap<Text, Credentials>> {
    // An empty list means all users, as null does. Apache Kafka cannot make its refusal for null.
    let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
    let response = client.call(Destination::Any, request).await?;
    check(response.error_code, response.error_message.as_ref()).map_err(needs("Describe on the cluster"))?;
    let users = response.results.iter().map(|result| {
        check(result.error_code, result.error_message.as_ref())?;
        let infos = result.credential_infos.iter();
        let credentials = infos.filter_map(|info| Some((Hash::from_number(info.mechanism)?, info.iterations)));
        let mut credentials: Credentials = credentials.collect();
        credentials.compact_sort_by_key(|(hash, _)| hash.number());
        Ok((Text::new(&result.user), credentials))
    });
    users.collect()
}

async fn alter(client: &Client, request: admin::CredentialChange) -> Result<()> {
    let result = only(client.run(request).await?.results)?;
    check(result.error_code, result.error_message.as_ref()).map_err(needs("Alter on the cluster"))
}
