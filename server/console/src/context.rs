//! The argument of every page and action. It exists only for a user who is logged in.

use std::sync::Arc;
use std::{mem, panic};

use askama::Template;
use axum::extract::{FromRequest, Request};
use axum::response::Response;
use corelane_tokio_client::Client;
use tokio::sync::{SemaphorePermit, oneshot};
use tokio::task::spawn_blocking;

use crate::Console;
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::layout::{self, Layout};
use crate::limits::FORM_BYTES_MAX;
use crate::session::Session;

pub(crate) struct Context {
    pub(crate) console: Arc<Console>,
    pub(crate) session: Arc<Session>,
    pub(crate) client: Client,
    pub(crate) input: Input,
}

impl FromRequest<Arc<Console>> for Context {
    type Rejection = Failure;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self> {
        let session = request.extensions().get::<Arc<Session>>().cloned().ok_or_else(Failure::logged_out)?;
        let input = Input::read(request, FORM_BYTES_MAX).await?;
        let client = session.client(&console.options).await?;
        Ok(Self { console: Arc::clone(console), session, client, input })
    }
}

impl Context {
    /// The same user with other fields.
    pub(crate) fn with_input(&self, input: Input) -> Self {
        let (console, session) = (Arc::clone(&self.console), Arc::clone(&self.session));
        Self { console, session, client: self.client.clone(), input }
    }

    /// Waits for a permit to hold records or schemas in memory. A request must not take two.
    pub(crate) async fn reader_permit(&self) -> Result<SemaphorePermit<'_>> {
        self.console.readers.acquire().await.map_err(Failure::unavailable)
    }

    /// Runs work on a schema beside the thread that serves all pages.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> std::result::Result<T, corelane_formats::Error> + Send + 'static,
    ) -> Result<T> {
        // The worker keeps the permit, so that requests whose users have left cannot pile up.
        let permit = Arc::clone(&self.console.workers).acquire_owned().await;
        let (sender, result) = oneshot::channel();
        let job: Box<dyn FnOnce() + Send> = Box::new(move || drop((sender.send(work()), permit)));
        if let Err(error) = spawn_blocking(job).await
            && error.is_panic()
        {
            panic::resume_unwind(error.into_panic());
        }
        result.await.map_err(Failure::unavailable)?.map_err(Failure::invalid)
    }

    /// Renders a page below one section of the navigation.
    pub(crate) async fn page(&self, section: &str, title: impl ToString, content: impl Template) -> Result<Response> {
        let notice = mem::take(&mut *self.session.notice.lock().await);
        let user = Some(&self.session.user);
        layout::html(&Layout { section, title: &title.to_string(), user, notice: &notice, content: &content.render()? })
    }

    /// Ends an action: logs it, and sends the browser to a page that confirms it.
    pub(crate) async fn done(&self, notice: String, target: &str) -> Result<Response> {
        tracing::info!(user = %self.session.user, "console: {notice}");
        *self.session.notice.lock().await = notice;
        Ok(layout::go_to(target))
    }
}
