//! Renders the outcomes of a workload as one self-contained HTML page.

use corelane_core::compact::CompactSort;
use plotters::prelude::*;

use super::outcome::{Outcome, comparison, figures, grouped};
use super::result::{Latency, Slo, Trial};
use crate::html::{by_percentile, colour, escaped, head, log_axis, number_text, plot, section, settings, swatch};
use crate::report::{Report, Window};
use crate::run_file::Settings;
use crate::slo::Metric;

/// A longer timeline is drawn with the worst of several seconds in each point.
const POINTS_MAX: usize = 900;

struct Line {
    style: ShapeStyle,
    points: Vec<(f64, f64)>,
}

/// `remarks` stand at the top. `about` describes the workload and the generator.
#[must_use]
pub fn render(title: &str, remarks: &[String], outcomes: &[Outcome], slo: &Slo, about: &Settings) -> String {
    let mut page = head(title);
    for remark in remarks {
        page += &format!("<p><strong>{}</strong>", escaped(remark));
    }
    for (index, outcome) in outcomes.iter().enumerate() {
        let lines: Vec<String> = outcome.conclusions(slo).iter().map(|line| escaped(line)).collect();
        page += &format!("<p>{}{}", swatch(index), lines.join("<br>"));
    }
    let comparison = escaped(&comparison(outcomes, slo).unwrap_or_default());
    page += &format!("<p>{comparison} Each latency counts from when its record was due.");
    if outcomes.iter().any(|outcome| !outcome.steps.is_empty()) {
        section(&mut page, "Latency against rate", against_rate(outcomes, slo));
    }
    // After a search, the last trials of both clusters have the same rate.
    let trials: Vec<Option<&Trial>> = outcomes.iter().map(|outcome| outcome.measured.last()).collect();
    if trials.iter().any(Option::is_some) {
        let entry = |(index, outcome): (usize, &Outcome)| {
            let rate = grouped(outcome.measured.last()?.rate);
            Some(format!("{}{} at {rate} records/s ", swatch(index), escaped(&outcome.name)))
        };
        let legend: String = outcomes.iter().enumerate().filter_map(entry).collect();
        measured(&mut page, &trials, &legend);
        section(&mut page, "Figures", table(&figures(outcomes)));
    }
    section(&mut page, "All trials", table(&all_trials(outcomes, slo)));
    settings(&mut page, about, "Workload and generator");
    for outcome in outcomes {
        settings(&mut page, &outcome.settings, &escaped(&outcome.name));
    }
    page + "</html>\n"
}

fn against_rate(outcomes: &[Outcome], slo: &Slo) -> String {
    let mut objectives = slo.objectives.0.iter();
    let objective = objectives.find(|it| it.is_upper && !matches!(it.metric, Metric::Bytes | Metric::Records));
    let tail = objective.map_or(Metric::Quantile(0.99), |objective| objective.metric);
    let mut lines = Vec::new();
    for (index, outcome) in outcomes.iter().enumerate() {
        for (width, metric) in [(1, Metric::Quantile(0.5)), (3, tail)] {
            let point = |trial: &Trial| Some((trial.rate as f64, metric.of(trial.latency(slo.latency)?)? / 1e3));
            // A rate far beyond the capacity would squeeze the others into a corner.
            let trials = outcome.steps.iter().chain(&outcome.measured);
            let reached = trials.clone().map(Trial::completed_rate).fold(0.0, f64::max);
            let mut points: Vec<_> = trials.rev().filter_map(point).collect();
            points.compact_sort_by(|a, b| a.0.total_cmp(&b.0));
            // The last trial at a rate has decided.
            points.dedup_by_key(|point| point.0);
            points.truncate(points.partition_point(|point| point.0 <= 3.0 * reached).max(4));
            lines.push(Line { style: colour(index).stroke_width(width), points });
        }
    }
    let legend: String =
        outcomes.iter().enumerate().map(|(index, it)| swatch(index) + &escaped(&it.name) + " ").collect();
    let mut caption = format!("<p>{legend}<br>The {} latency: the median is thin, and ", slo.latency.name());
    if let Some(objective) = objective {
        let end = lines.iter().flat_map(|line| &line.points).map(|point| point.0).fold(0.0, f64::max);
        let bound_ms = objective.bound / 1e3;
        lines.push(Line { style: BLACK.stroke_width(1), points: vec![(0.0, bound_ms), (end, bound_ms)] });
        caption += &format!("the figure for {} is thick. The black line is its bound.", escaped(&objective.text));
    } else {
        caption += "p99 is thick.";
    }
    caption + &chart("records/s that were due", "ms", &lines)
}

fn measured(page: &mut String, trials: &[Option<&Trial>], legend: &str) {
    let empty = Report::new();
    let mut by_percentiles = String::new();
    let mut over_time = String::new();
    for latency in [Latency::EndToEnd, Latency::Publish] {
        let reports: Vec<_> =
            trials.iter().map(|trial| trial.and_then(|it| it.latency(latency)).unwrap_or(&empty)).collect();
        if reports.iter().all(|report| report.is_empty()) {
            continue;
        }
        let heading = format!("<h3>{}</h3>", latency.name());
        by_percentiles += &format!("{heading}{}", plot(|root| by_percentile(root, &reports)));
        let mut lines = timelines(trials, latency, 1, |window| window.p50_us as f64 / 1e3, f64::max);
        lines.extend(timelines(trials, latency, 3, |window| window.p99_us as f64 / 1e3, f64::max));
        // A second without records has no latency.
        lines.iter_mut().for_each(|line| line.points.retain(|point| point.1 > 0.0));
        over_time += &format!("{heading}{}", chart("seconds", "ms", &lines));
    }
    section(page, "Latency by percentile", format!("<p>{legend}{by_percentiles}"));
    section(page, "Latency over time", format!("<p>{legend}<br>The median is thin, and p99 is thick.{over_time}"));
    let records = |window: &Window| window.records.max(1) as f64;
    let mut lines = timelines(trials, Latency::Publish, 3, records, f64::min);
    lines.extend(timelines(trials, Latency::EndToEnd, 1, records, f64::min));
    lines.retain(|line| line.points.iter().any(|point| point.1 > 1.0));
    let chart = chart("seconds", "records/s", &lines);
    section(page, "Rate over time", format!("<p>{legend}<br>Published is thick, and consumed is thin.{chart}"));
}

fn timelines(
    trials: &[Option<&Trial>],
    latency: Latency,
    width: u32,
    figure: fn(&Window) -> f64,
    worse: fn(f64, f64) -> f64,
) -> Vec<Line> {
    let point = |seconds: &[[Window; 2]]| {
        let worst = seconds.iter().map(|second| figure(&second[latency as usize])).reduce(worse)?;
        Some((seconds.last()?[0].end_seconds, worst))
    };
    let line = |(index, trial): (usize, &Option<&Trial>)| {
        let timeline = &trial.as_ref()?.timeline;
        let points = timeline.chunks(timeline.len().div_ceil(POINTS_MAX).max(1)).filter_map(point).collect();
        Some(Line { style: colour(index).stroke_width(width), points })
    };
    trials.iter().enumerate().filter_map(line).collect()
}

/// Draws lines over a logarithmic vertical axis.
fn chart(x_unit: &str, y_unit: &str, lines: &[Line]) -> String {
    let points = || lines.iter().flat_map(|line| &line.points);
    let end = points().map(|point| point.0).fold(1.0, f64::max) * 1.03;
    let high = points().map(|point| point.1).fold(1e-2, f64::max) * 1.5;
    let low = (points().map(|point| point.1).fold(high / 10.0, f64::min) / 1.5).max(1e-3);
    let label = |value: &f64| if *value >= 1e3 { grouped(value.round() as u64) } else { number_text(*value) };
    plot(|root| {
        let mut builder = ChartBuilder::on(root);
        builder.margin(10).margin_right(30).x_label_area_size(40).y_label_area_size(72);
        let mut chart = builder.build_cartesian_2d(0.0..end, log_axis(low, high))?;
        let mut mesh = chart.configure_mesh();
        mesh.light_line_style(WHITE).x_label_formatter(&label).y_label_formatter(&label);
        mesh.x_desc(x_unit).y_desc(y_unit).draw()?;
        for Line { style, points } in lines {
            let series = LineSeries::new(points.iter().map(|(x, y)| (*x, y.max(low))), *style);
            chart.draw_series(series.point_size(if points.len() < 50 { 2 } else { 0 }))?;
        }
        Ok(())
    })
}

fn all_trials(outcomes: &[Outcome], slo: &Slo) -> Vec<Vec<String>> {
    let header = ["cluster", "seconds", "due/s", "completed/s", "p50 ms", "p99 ms", "result"];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    for outcome in outcomes {
        for trial in outcome.steps.iter().chain(&outcome.measured) {
            let ms = |quantile| {
                trial.latency(slo.latency).map_or("-".to_owned(), |it| format!("{:.2}", it.latency_ms(quantile)))
            };
            let [due, completed] = [trial.rate, trial.completed_rate() as u64].map(grouped);
            let seconds = format!("{:.0}", trial.seconds);
            rows.push(vec![outcome.name.clone(), seconds, due, completed, ms(0.5), ms(0.99), trial.verdict(slo)]);
        }
    }
    rows
}

/// The first row is the header.
fn table(rows: &[Vec<String>]) -> String {
    let mut table = "<table>".to_owned();
    for (index, row) in rows.iter().enumerate() {
        table += "<tr>";
        table.extend(row.iter().map(|cell| format!("<{}>{}", if index == 0 { "th" } else { "td" }, escaped(cell))));
    }
    table + "</table>"
}
