//! The `>` with which kafka-console-producer asks for a line.

use std::io::{self, IsTerminal, Read, Write};

use super::Split;

/// Adds the prompt to the input of Kafka's tool, if a user types it and sees the output.
pub(super) fn prompting(input: Box<dyn Read>, split: Split) -> Box<dyn Read> {
    let is_wanted = split == Split::JavaLines && io::stdin().is_terminal() && io::stdout().is_terminal();
    if is_wanted { Box::new(Prompting(input)) } else { input }
}

struct Prompting(Box<dyn Read>);

impl Read for Prompting {
    /// A terminal returns one line for each read.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        io::stdout().write_all(b">")?;
        io::stdout().flush()?;
        self.0.read(buffer)
    }
}
