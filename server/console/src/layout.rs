//! The frame of every page, static files, and the pages of long lists.

use std::num::NonZeroUsize;
use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::http::header::{CONTENT_TYPE, LOCATION};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;

use crate::Console;
use crate::failure::{Failure, Result};
use crate::input::Input;
use crate::limits::PAGE_ROWS_MAX;
use crate::text::Text;

const ASSETS: &[(&str, &str, &str)] = &[
    ("/assets/charts.css", "text/css; charset=utf-8", include_str!("../assets/charts.css")),
    ("/assets/charts.js", "text/javascript; charset=utf-8", include_str!("../assets/charts.js")),
    ("/assets/groups.css", "text/css; charset=utf-8", include_str!("../assets/groups.css")),
    ("/assets/plot.js", "text/javascript; charset=utf-8", include_str!("../assets/plot.js")),
    ("/assets/uplot.css", "text/css; charset=utf-8", include_str!("../assets/uplot/uPlot.min.css")),
    ("/assets/uplot.js", "text/javascript; charset=utf-8", include_str!("../assets/uplot/uPlot.iife.min.js")),
    ("/assets/connect.css", "text/css; charset=utf-8", include_str!("../assets/connect.css")),
    ("/assets/quotas.css", "text/css; charset=utf-8", include_str!("../assets/quotas.css")),
    ("/assets/console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("/assets/health.css", "text/css; charset=utf-8", include_str!("../assets/health.css")),
    ("/assets/console.js", "text/javascript; charset=utf-8", include_str!("../assets/console.js")),
    ("/assets/messages.css", "text/css; charset=utf-8", include_str!("../assets/messages.css")),
    ("/assets/messages.js", "text/javascript; charset=utf-8", include_str!("../assets/messages.js")),
    ("/assets/logo.svg", "image/svg+xml", include_str!("../assets/logo.svg")),
    ("/assets/produce.js", "text/javascript; charset=utf-8", include_str!("../assets/produce.js")),
    ("/assets/replay.css", "text/css; charset=utf-8", include_str!("../assets/replay.css")),
    ("/assets/replay.js", "text/javascript; charset=utf-8", include_str!("../assets/replay.js")),
];

pub(crate) fn assets() -> Router<Arc<Console>> {
    ASSETS.iter().copied().fold(Router::new(), |router, (path, content_type, text)| {
        router.route(path, get(move || async move { ([(CONTENT_TYPE, content_type)], text) }))
    })
}

#[derive(Default, Template)]
#[template(path = "layout.html")]
pub(crate) struct Layout<'a> {
    pub(crate) section: &'a str,
    pub(crate) title: &'a str,
    pub(crate) user: Option<&'a Text>,
    pub(crate) notice: &'a str,
    /// The output of another template. No other value is inserted without escaping.
    pub(crate) content: &'a str,
}

pub(crate) fn html(template: &impl Template) -> Result<Response> {
    Ok(Html(template.render()?).into_response())
}

/// The response to a form that succeeded. It is no redirect, as `fetch` would follow that before the script could.
pub(crate) fn go_to(target: &str) -> Response {
    [(LOCATION, target)].into_response()
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorPage<'a> {
    title: &'a str,
    failure: &'a Failure,
}

pub(crate) fn error_page(user: Option<&Text>, failure: &Failure) -> Response {
    let title = failure.status.canonical_reason().unwrap_or("Error");
    let content = ErrorPage { title, failure }.to_string();
    (failure.status, html(&Layout { title, user, content: &content, ..Layout::default() })).into_response()
}

/// The position of a page in a list.
pub(crate) struct Pager {
    pub(crate) first: usize,
    pub(crate) last: usize,
    pub(crate) total: usize,
    pub(crate) previous: Option<String>,
    pub(crate) next: Option<String>,
}

impl Pager {
    /// Keeps only the rows of the requested page.
    pub(crate) fn paginate<T>(input: &Input, rows: &mut Vec<T>) -> Result<Self> {
        let total = rows.len();
        let pages = total.div_ceil(PAGE_ROWS_MAX).max(1);
        let page = input.optional_number("page")?.map_or(1, NonZeroUsize::get).min(pages);
        let skipped = (page - 1) * PAGE_ROWS_MAX;
        rows.drain(..skipped);
        rows.truncate(PAGE_ROWS_MAX);
        let link = |page: usize| (1..=pages).contains(&page).then(|| input.query_with("page", &page.to_string()));
        let (previous, next) = (link(page - 1), link(page + 1));
        Ok(Self { first: skipped + 1, last: skipped + rows.len(), total, previous, next })
    }
}
