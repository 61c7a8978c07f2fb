//! Converts Avro's binary encoding to JSON. No length or count in the record decides an allocation.

use indexmap::IndexMap;

use super::{Avro, Field, Kind, TimeField, Type, TypeId};
use crate::error::{Error, Result, bail, ensure};
use crate::json::write_string;
use crate::limits::{Budget, OUTPUT_BYTES_MAX};
use crate::wire::read_zigzag;

impl Avro {
    pub(crate) fn decode(&self, payload: &[u8], times_max: usize) -> Result<(String, Vec<TimeField>)> {
        let (out, times) = (String::new(), Vec::new());
        let mut decoder = Decoder { schema: self, input: payload, out, times, times_max, budget: Budget::default() };
        let root = &self.types[self.root];
        // Confluent's serializers write a top-level `bytes` value without its length.
        if matches!(root.kind, Kind::Bytes) {
            decoder.bytes(root, payload.len())?;
        } else {
            decoder.value(self.root)?;
        }
        ensure!(
            decoder.input.is_empty(),
            "the record has {} bytes more than its schema describes",
            decoder.input.len()
        );
        Ok((decoder.out, decoder.times))
    }
}

struct Decoder<'a> {
    schema: &'a Avro,
    input: &'a [u8],
    out: String,
    times: Vec<TimeField>,
    times_max: usize,
    budget: Budget,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId) -> Result<()> {
        self.budget.enter()?;
        ensure!(self.out.len() <= OUTPUT_BYTES_MAX, "the JSON exceeds the limit of {OUTPUT_BYTES_MAX} bytes");
        let this = &self.schema.types[id];
        match &this.kind {
            Kind::Null => self.out.push_str("null"),
            Kind::Boolean => match self.array()? {
                [0] => self.out.push_str("false"),
                [1] => self.out.push_str("true"),
                [other] => bail!("{other} is not a boolean"),
            },
            Kind::Int | Kind::Long => {
                let number = read_zigzag(&mut self.input)?;
                ensure!(matches!(this.kind, Kind::Long) || i32::try_from(number).is_ok(), "{number} is not an int");
                let start = self.out.len();
                self.out.push_str(&number.to_string());
                if self.times.len() < self.times_max {
                    self.times.extend(this.time_kind().map(|kind| TimeField { span: start..self.out.len(), kind }));
                }
            }
            Kind::Float => self.array().map(|bytes| self.float(f32::from_le_bytes(bytes)))?,
            Kind::Double => self.array().map(|bytes| self.float(f64::from_le_bytes(bytes)))?,
            Kind::String => self.string()?,
            Kind::Bytes => self.unsigned().and_then(|length| self.bytes(this, length))?,
            Kind::Fixed(size) => self.bytes(this, *size)?,
            Kind::Enum(symbols) => {
                let index = self.unsigned()?;
                let Some(symbol) = symbols.get_index(index) else { bail!("the enum has no symbol number {index}") };
                write_string(symbol, &mut self.out);
            }
            Kind::Array(items) => self.blocks(*items, false)?,
            Kind::Map(values) => self.blocks(*values, true)?,
            Kind::Union(branches) => self.union(branches)?,
            Kind::Record(fields) => self.record(fields)?,
        }
        self.budget.leave();
        Ok(())
    }

    fn record(&mut self, fields: &IndexMap<String, Field>) -> Result<()> {
        self.out.push('{');
        for (index, (name, field)) in fields.iter().enumerate() {
            self.out.extend((index > 0).then_some(','));
            self.member(name, field.type_id)?;
        }
        self.out.push('}');
        Ok(())
    }

    fn member(&mut self, name: &str, id: TypeId) -> Result<()> {
        write_string(name, &mut self.out);
        self.out.push(':');
        self.value(id).map_err(|error| error.within(name))
    }

    fn union(&mut self, branches: &[TypeId]) -> Result<()> {
        let index = self.unsigned()?;
        let Some(&id) = branches.get(index) else { bail!("the union has no branch number {index}") };
        let branch = &self.schema.types[id];
        if matches!(branch.kind, Kind::Null) || !self.schema.is_ambiguous(branches) {
            return self.value(id);
        }
        self.out.push('{');
        self.member(branch.label(), id)?;
        self.out.push('}');
        Ok(())
    }

    fn blocks(&mut self, element: TypeId, is_map: bool) -> Result<()> {
        self.out.push(if is_map { '{' } else { '[' });
        let start = self.out.len();
        loop {
            let count = read_zigzag(&mut self.input)?;
            if count == 0 {
                break;
            }
            // A negative count is followed by the block's size, for readers that skip it.
            if count < 0 {
                self.unsigned()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.out.extend((self.out.len() > start).then_some(','));
                if is_map {
                    self.string()?;
                    self.out.push(':');
                }
                self.value(element)?;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }

    fn float(&mut self, number: impl std::fmt::Debug) {
        self.out.push_str(match format!("{number:?}").as_str() {
            "NaN" => "\"NaN\"",
            "inf" => "\"Infinity\"",
            "-inf" => "\"-Infinity\"",
            digits => digits,
        });
    }

    fn string(&mut self) -> Result<()> {
        let length = self.unsigned()?;
        let text = str::from_utf8(self.take(length)?).map_err(|_| Error::new("a string is not UTF-8"))?;
        write_string(text, &mut self.out);
        Ok(())
    }

    fn bytes(&mut self, this: &Type, length: usize) -> Result<()> {
        let bytes = self.take(length)?;
        match this.decimal().and_then(|(precision, scale)| decimal(bytes, precision, scale)) {
            Some(digits) => self.out.push_str(&digits),
            None => write_string(&bytes.iter().copied().map(char::from).collect::<String>(), &mut self.out),
        }
        Ok(())
    }

    fn unsigned(&mut self) -> Result<usize> {
        usize::try_from(read_zigzag(&mut self.input)?).map_err(|_| Error::new("a length or an index is negative"))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        self.input.split_off(..length).ok_or_else(|| Error::new("the record ends too early"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(Error::new)
    }
}

/// The digits of a big-endian two's complement number, if they are within the precision.
pub(super) fn decimal(bytes: &[u8], precision: u8, scale: u8) -> Option<String> {
    let (first, rest) = bytes.split_first()?;
    let unscaled = rest
        .iter()
        .try_fold(i128::from(first.cast_signed()), |high, low| Some(high.checked_mul(256)? | i128::from(*low)))?;
    let magnitude = Some(unscaled.unsigned_abs()).filter(|magnitude| *magnitude < 10_u128.pow(precision.into()))?;
    let scale = usize::from(scale);
    let mut digits = format!("{}{magnitude:0width$}", if unscaled < 0 { "-" } else { "" }, width = scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    Some(digits)
}
