//! Encodes decimals. A JSON number is the value. A JSON string is the bytes of the unscaled value, as Avro has it.

use super::decode::decimal;
use super::{Kind, Type};
use crate::error::{Result, bail, ensure};
use crate::json::Decimal;
use crate::limits::RECORD_BYTES_MAX;

const ADVICE: &str = "for a number, leave out the quotes";

pub(super) fn of_number(this: &Type, digits: &str, precision: u16, scale: u16) -> Result<Vec<u8>> {
    let unscaled = Decimal::parse(digits).and_then(|number| number.scaled(scale.into()));
    let end = 10_u128.saturating_pow(precision.into());
    let Some(unscaled) = unscaled.filter(|number| number.unsigned_abs() < end) else {
        ensure!(
            this.decimal().is_some(),
            "{digits:.40} needs more than 38 digits, or more than {scale} after the point"
        );
        bail!("{digits:.40} does not fit a decimal of {precision} digits, {scale} of them after the point")
    };
    let sign_bits = unscaled.leading_zeros().max(unscaled.leading_ones()) as usize;
    let significant = &unscaled.to_be_bytes()[(sign_bits - 1) / 8..];
    let size = if let Kind::Fixed(size) = this.kind { size.min(RECORD_BYTES_MAX) } else { 0 };
    let mut bytes = vec![if unscaled < 0 { 0xff } else { 0 }; size.saturating_sub(significant.len())];
    bytes.extend(significant);
    Ok(bytes)
}

/// Checks the `bytes` that a string stands for. Returns a warning if its author has probably meant a number.
pub(super) fn check_string(this: &Type, text: &str, bytes: &[u8]) -> Result<Option<String>> {
    let Some((precision, _)) = this.declared_decimal() else { return Ok(None) };
    let value = this.decimal().map(|(precision, scale)| decimal(bytes, precision, scale));
    let has_size = !matches!(this.kind, Kind::Fixed(size) if size != bytes.len());
    ensure!(
        has_size && value != Some(None),
        "a string stands for the bytes of a decimal, and these do not fit this one of {precision} digits; {ADVICE}"
    );
    let is_number = text.contains(|letter: char| letter.is_ascii_digit())
        && text.trim_matches(' ').replace(',', ".").parse::<f64>().is_ok();
    let meaning = value.flatten().unwrap_or_else(|| "another number".to_owned());
    Ok(is_number.then(|| format!("\"{text:.40}\" stands for the bytes of a decimal, and means {meaning}; {ADVICE}")))
}
