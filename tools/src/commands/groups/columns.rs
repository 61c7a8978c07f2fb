//! Tables that are built column by column, since `--verbose` adds columns in the middle.

use crate::support::failure::Failure;
use crate::support::output::{line, table};

pub(super) struct Columns<'a, T> {
    rows: &'a [T],
    verbose: bool,
    header: Vec<&'static str>,
    widths_min: Vec<usize>,
    cells: Vec<Vec<String>>,
}

impl<'a, T> Columns<'a, T> {
    /// Begins with the column GROUP.
    pub(super) fn of_group(group: &str, rows: &'a [T], verbose: bool) -> Self {
        let cells = vec![vec![group.to_owned()]; rows.len()];
        Self { rows, verbose, header: vec!["GROUP"], widths_min: vec![15], cells }
    }

    pub(super) fn column<C: ToString>(
        mut self,
        name: &'static str,
        width_min: usize,
        cell: impl Fn(&'a T) -> C,
    ) -> Self {
        self.header.push(name);
        self.widths_min.push(width_min);
        self.cells.iter_mut().zip(self.rows).for_each(|(cells, row)| cells.push(cell(row).to_string()));
        self
    }

    /// Adds a column that only `--verbose` prints.
    pub(super) fn verbose<C: ToString>(self, name: &'static str, width_min: usize, cell: impl Fn(&'a T) -> C) -> Self {
        if self.verbose { self.column(name, width_min, cell) } else { self }
    }

    pub(super) fn print(self) -> Result<(), Failure> {
        table(&self.header, &self.widths_min, &self.cells).iter().try_for_each(line)
    }

    pub(super) fn print_after_blank_line(self) -> Result<(), Failure> {
        line("")?;
        self.print()
    }
}

pub(super) fn or_dash<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
