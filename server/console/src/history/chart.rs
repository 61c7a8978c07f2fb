//! Series as the JSON that `assets/charts.js` draws.

use std::time::Duration;

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::Moment;

#[derive(Clone, Copy, Serialize)]
pub(crate) enum Unit {
    Records,
    RecordsPerSecond,
    BytesPerSecond,
    Seconds,
    /// Seconds on a logarithmic axis.
    Latency,
    Percent,
}

pub(crate) struct Chart {
    unit: Unit,
    moments: Vec<Moment>,
    gap: Duration,
    lines: Vec<Value>,
    scope: String,
}

impl Chart {
    /// No line joins two moments that are more than `gap` apart.
    pub(crate) fn new(unit: Unit, moments: impl IntoIterator<Item = Moment>, gap: Duration) -> Self {
        Self { unit, moments: moments.into_iter().collect(), gap, lines: Vec::new(), scope: String::new() }
    }

    /// Adds a line with one value for each moment. `None` leaves a gap.
    pub(crate) fn line(mut self, name: &str, values: impl IntoIterator<Item = Option<f64>>) -> Self {
        let scale = match self.unit {
            Unit::Latency => 1e7,
            Unit::Percent | Unit::BytesPerSecond => 1e1,
            _ => 1e3,
        };
        // Rounding keeps the response short.
        let values: Vec<_> = values.into_iter().map(|value| Some((value? * scale).round() / scale)).collect();
        self.lines.push(json!({ "name": name, "values": values }));
        self
    }

    /// Says whose figures these are.
    pub(crate) fn scope(self, scope: &str) -> Self {
        Self { scope: scope.to_owned(), ..self }
    }
}

/// The response for an element with `data-charts`. Times are ages in seconds; only `now` is from the wall clock.
pub(crate) fn charts<'a>(charts: impl IntoIterator<Item = (&'a str, Chart)>) -> Response {
    let (now, wall_seconds) = (Moment::now(), Timestamp::now().as_millisecond() as f64 / 1e3);
    let charts = charts.into_iter().map(|(name, Chart { unit, moments, gap, lines, scope })| {
        let ages: Vec<_> = moments.iter().map(|at| now.since(*at).as_millis() as f64 / 1e3).collect();
        (name.to_owned(), json!({ "unit": unit, "ages": ages, "gap": gap.as_secs(), "lines": lines, "scope": scope }))
    });
    let body = json!({ "now": wall_seconds, "charts": charts.collect::<Map<_, _>>() });
    ([(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}
