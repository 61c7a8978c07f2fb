//! `corelane perf compare`.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use corelane_perf::comparison::{Comparison, compare};
use corelane_perf::html;
use corelane_perf::run_file::Run;
use serde::Serialize;

use super::outcome::write_file;
use crate::support::failure::Failure;
use crate::support::output::{line, print_json, table};

/// Two kinds of brokers differ in dozens of settings, which would bury the figures.
const BROKER_SETTINGS_SHOWN_MAX: usize = 5;

/// Arguments of `corelane perf compare`.
#[derive(Args, Debug)]
pub(super) struct CompareArguments {
    /// Result files, as --result writes them. The first is the baseline.
    #[arg(value_name = "FILE", required = true, num_args = 2..)]
    files: Vec<PathBuf>,
    /// Write an HTML page with all runs to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// List the brokers' settings that differ, even if they are more than five.
    #[arg(long)]
    all_settings: bool,
    /// Print each figure as a JSON object.
    #[arg(long, short = 'J')]
    json: bool,
}

#[derive(Serialize)]
struct Row<'a> {
    first: &'a str,
    second: &'a str,
    figure: &'static str,
    first_value: f64,
    second_value: f64,
    ratio: Option<f64>,
}

impl CompareArguments {
    /// Reads the result files and prints their figures side by side.
    pub(super) fn run(&self) -> Result<(), Failure> {
        let runs = self.files.iter().map(|path| Ok((shown(path), read(path)?))).collect::<Result<Vec<_>, Failure>>()?;
        let Some(((first_name, first), others)) = runs.split_first() else { return Ok(()) };
        for (number, (name, run)) in others.iter().enumerate() {
            let comparison = compare(first, run);
            if self.json {
                print_json(comparison.figures.iter().map(|figure| Row {
                    first: first_name,
                    second: name,
                    figure: figure.name,
                    first_value: figure.first,
                    second_value: figure.second,
                    ratio: figure.ratio(),
                }))?;
                continue;
            }
            if number > 0 {
                line("")?;
            }
            print(first_name, name, &comparison, self.all_settings)?;
        }
        let Some(path) = &self.html else { return Ok(()) };
        let named: Vec<(&str, &Run)> = runs.iter().map(|(name, run)| (name.as_str(), run)).collect();
        write_file(path, html::page("corelane perf compare", &named).as_bytes())
    }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

fn read(path: &Path) -> Result<Run, Failure> {
    let bytes = fs::read(path).map_err(|error| Failure::from(error).during(&shown(path)))?;
    Run::decode(&bytes).map_err(|error| Failure::new(format!("{}: {error}", shown(path))))
}

fn print(first: &str, second: &str, comparison: &Comparison, lists_all: bool) -> Result<(), Failure> {
    let row = |figure: &corelane_perf::comparison::Figure| {
        let ratio = figure
            .ratio()
            .map_or_else(String::new, |ratio| format!("{ratio:.3}{}", if figure.is_worse() { " worse" } else { "" }));
        vec![figure.name.to_owned(), format!("{:.3}", figure.first), format!("{:.3}", figure.second), ratio]
    };
    let rows: Vec<Vec<String>> = comparison.figures.iter().map(row).collect();
    for each in table(&["FIGURE", first, second, "RATIO"], &[], &rows) {
        line(each)?;
    }
    if comparison.differences.is_empty() {
        return Ok(());
    }
    line("")?;
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
    let is_of_broker = |name: &str| name.starts_with("broker ");
    let of_broker = comparison.differences.iter().filter(|(name, ..)| is_of_broker(name)).count();
    let folds = !lists_all && of_broker > BROKER_SETTINGS_SHOWN_MAX;
    let rows: Vec<Vec<String>> = comparison
        .differences
        .iter()
        .filter(|(name, ..)| !(folds && is_of_broker(name)))
        .map(|(name, first, second)| vec![name.clone(), text(first), text(second)])
        .collect();
    for each in table(&["DIFFERENCE", first, second], &[], &rows) {
        line(each)?;
    }
    if folds {
        line(format!("\n{of_broker} settings of the brokers differ. --all-settings lists them."))?;
    }
    Ok(())
}
