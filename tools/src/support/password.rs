//! Reads a password from a file, the standard input or the terminal.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, IsTerminal, Read, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

use super::failure::Failure;

/// Bytes that a control key sends.
const CONTROL_C: u8 = 0x03;
const CONTROL_D: u8 = 0x04;
const CONTROL_H: u8 = 0x08;
const CONTROL_U: u8 = 0x15;
const DELETE: u8 = 0x7f;

/// Without a file, it asks for the password of `user`.
pub fn read(user: &str, file: Option<&Path>) -> Result<String, Failure> {
    let password = match file {
        Some(path) => {
            let of_path = |error: std::io::Error| Failure::new(format!("{}: {error}", path.display()));
            first_line(BufReader::new(File::open(path).map_err(of_path)?)).map_err(of_path)?
        }
        None if !std::io::stdin().is_terminal() => first_line(std::io::stdin().lock())?,
        None => {
            let password = read_hidden(&format!("Password of user {user}: "))?;
            if read_hidden("Again: ")? != password {
                return Err(Failure::new("these are two different passwords; nothing was changed"));
            }
            password
        }
    };
    if password.is_empty() { Err(Failure::new("the password is empty; nothing was changed")) } else { Ok(password) }
}

fn first_line(mut source: impl BufRead) -> std::io::Result<String> {
    let mut line = String::new();
    source.read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// A terminal with echo turned off. Dropping it restores the previous mode.
struct Silent {
    terminal: File,
    before: Termios,
}

impl Silent {
    fn new() -> Result<Self, Failure> {
        let terminal = OpenOptions::new().read(true).write(true).open("/dev/tty")?;
        let before = tcgetattr(&terminal).map_err(std::io::Error::from)?;
        let mut silent = before.clone();
        // Control-C is read as a byte, so that it cannot end the program before the terminal is restored.
        silent.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
        silent.special_codes[SpecialCodeIndex::VMIN] = 1;
        silent.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(&terminal, OptionalActions::Flush, &silent).map_err(std::io::Error::from)?;
        Ok(Self { terminal, before })
    }
}

impl Drop for Silent {
    fn drop(&mut self) {
        // The terminal has gone if this fails.
        let _ = tcsetattr(&self.terminal, OptionalActions::Flush, &self.before);
        let _ = self.terminal.write_all(b"\n");
    }
}

fn read_hidden(prompt: &str) -> Result<String, Failure> {
    let mut silent = Silent::new()?;
    silent.terminal.write_all(prompt.as_bytes())?;
    typed(&mut silent.terminal)
}

/// Reads keys until Enter, and applies the editing keys.
fn typed(mut keys: impl Read) -> Result<String, Failure> {
    let mut typed = Vec::new();
    let mut key = [0];
    while keys.read(&mut key)? > 0 {
        let [key] = key;
        match key {
            b'\r' | b'\n' | CONTROL_D => break,
            CONTROL_C => return Err(Failure::new("interrupted; nothing was changed")),
            CONTROL_U => typed.clear(),
            CONTROL_H | DELETE => {
                // A character may have several bytes.
                while typed.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
            }
            byte => typed.push(byte),
        }
    }
    String::from_utf8(typed).map_err(|_| Failure::new("the password is not UTF-8; nothing was changed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_correct_are_no_part_of_a_password() {
        let text = |keys: &str| typed(keys.as_bytes()).map_err(|failure| failure.to_string());
        assert_eq!(text("wrong\u{15}ab\u{e9}\u{7f}c\nmore"), Ok("abc".to_owned()));
        assert_eq!(text("\u{7f}a"), Ok("a".to_owned()));
        assert!(text("ab\u{3}c\n").unwrap_err().contains("interrupted"));
    }

    #[test]
    fn a_file_ends_its_password_with_its_first_line() {
        assert_eq!(first_line(&b" a b \r\nc"[..]).unwrap(), " a b ");
        assert_eq!(first_line(&b""[..]).unwrap(), "");
    }
}
