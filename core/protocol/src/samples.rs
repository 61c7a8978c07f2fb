//! Random values of every message, drawn from a seed, for tests; the part that knows the messages is generated.

// Random numbers are truncated to the size that is needed.
#![allow(
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss
)]

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use crate::ErrorCode;
use crate::base::*;
use crate::wire::{DecodeError, Reader, Writer};
use crate::{KafkaString, Message};
use bytes::Bytes;

/// A stream of pseudo-random values (SplitMix64), or of minimal values with one long list among them.
pub struct Source {
    state: u64,
    crowd: Option<Crowd>,
}

/// The one long list in an otherwise minimal value.
struct Crowd {
    /// Its number among the lists of the value, in their order. Lists before it have one element, and later ones none.
    number: usize,
    length: usize,
    /// Lists so far.
    lists: usize,
    /// Which of its elements is being drawn.
    element: Option<usize>,
    /// Without it, all texts are empty.
    names: Option<Names>,
    /// Texts so far, outside of the long list.
    texts: usize,
}

/// The texts and numbers around a long list.
#[derive(Clone, Debug)]
pub struct Names {
    /// The number of the text that is `long`, among those outside of the list.
    pub number: usize,
    /// That text.
    pub long: KafkaString,
    /// All other texts.
    pub short: KafkaString,
    /// The elements differ from each other, and other numbers are what clients usually send. Otherwise all numbers are
    /// 0.
    pub is_varied: bool,
}

impl Source {
    /// A source of minimal values, in which list `number` has `length` elements.
    pub fn of_crowd(number: usize, length: usize) -> Self {
        Self { state: 0, crowd: Some(Crowd { number, length, lists: 0, element: None, names: None, texts: 0 }) }
    }

    /// The same with these texts, and with one element in every other list.
    pub fn of_named_crowd(number: usize, length: usize, names: Names) -> Self {
        let crowd = Self::of_crowd(number, length).crowd.map(|crowd| Crowd { names: Some(names), ..crowd });
        Self { state: 0, crowd }
    }

    /// The number of texts that were drawn outside of the long list.
    pub fn texts(&self) -> usize {
        self.crowd.as_ref().map_or(0, |crowd| crowd.texts)
    }

    /// The next text, if [`Names`] are set.
    fn name(&mut self) -> Option<KafkaString> {
        let crowd = self.crowd.as_mut()?;
        let names = crowd.names.as_ref()?;
        Some(match crowd.element {
            Some(element) if names.is_varied => format!("n{element}").into(),
            Some(_) => names.short.clone(),
            None => {
                crowd.texts += 1;
                if crowd.texts - 1 == names.number { names.long.clone() } else { names.short.clone() }
            }
        })
    }

    /// The next number of so many bytes, if [`Names`] want them varied.
    fn varied(&self, bytes: usize) -> Option<u64> {
        let crowd = self.crowd.as_ref().filter(|crowd| crowd.names.as_ref().is_some_and(|names| names.is_varied))?;
        Some(match (bytes, crowd.element) {
            // The code of topics among the types of resources.
            (1, _) => 2,
            // All are beyond the numbers that mean something, so that a longer list costs the same for each element.
            (_, Some(element)) => 100_000 + element as u64,
            // -1: no replica, no generation, no session, the default.
            (_, None) => u64::MAX,
        })
    }

    /// Whether the sampled value contains the long list.
    pub fn was_crowded(&self) -> bool {
        self.crowd.as_ref().is_some_and(|crowd| crowd.lists > crowd.number)
    }

    /// The stream of one case: the same for the same name, version and number.
    pub fn of_case(name: &str, version: i16, number: u64) -> Self {
        let hash = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let seed = name.bytes().fold(0xcbf2_9ce4_8422_2325, hash);
        Self { state: seed ^ (u64::from(version.cast_unsigned()) << 48) ^ number, crowd: None }
    }

    /// The next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        if self.crowd.is_some() {
            return 0;
        }
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `bound`, or 0 if there is none.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.next_u64() % bound.max(1) as u64) as usize
    }

    /// True once in so many times.
    pub fn one_in(&mut self, chances: usize) -> bool {
        self.crowd.is_none() && self.below(chances) == 0
    }

    /// A number of any magnitude, and often at the edge of one.
    fn number(&mut self) -> u64 {
        let number = self.next_u64();
        match self.below(4) {
            0 => number % 256,
            1 => u64::MAX >> (number % 64),
            2 => 1 << (number % 64),
            _ => number,
        }
    }

    /// Up to three values.
    pub fn list<T: Sample>(&mut self, version: i16) -> Vec<T> {
        let is_long = self.crowd.as_ref().is_some_and(|crowd| crowd.lists == crowd.number);
        let length = match &mut self.crowd {
            None => self.below(4),
            Some(crowd) => {
                crowd.lists += 1;
                match (crowd.lists - 1).cmp(&crowd.number) {
                    Ordering::Less => 1,
                    Ordering::Equal => crowd.length,
                    Ordering::Greater => usize::from(crowd.names.is_some()),
                }
            }
        };
        let draw = |element| {
            if !is_long {
                return T::sample(self, version);
            }
            self.set_element(Some(element));
            let value = T::sample(self, version);
            self.set_element(None);
            value
        };
        (0..length).map(draw).collect()
    }

    fn set_element(&mut self, element: Option<usize>) {
        if let Some(crowd) = &mut self.crowd {
            crowd.element = element;
        }
    }
}

/// A type with random values that a version can carry.
pub trait Sample: Sized {
    /// The next value.
    fn sample(source: &mut Source, version: i16) -> Self;
}

macro_rules! sample_numbers {
    ($($name:ty)*) => { $(
        impl Sample for $name {
            fn sample(source: &mut Source, _: i16) -> Self {
                source.varied(size_of::<$name>()).unwrap_or_else(|| source.number()) as $name
            }
        }
    )* };
}

sample_numbers!(i8 i16 i32 i64 u16 u32 f64);

macro_rules! sample_newtypes {
    ($($name:ident)*) => { $(
        impl Sample for $name {
            fn sample(source: &mut Source, version: i16) -> Self {
                Self(Sample::sample(source, version))
            }
        }
    )* };
}

sample_newtypes!(BrokerEpoch ErrorCode LeaderEpoch NodeId Offset PartitionEpoch PartitionIndex);
sample_newtypes!(ProducerEpoch ProducerId Sequence Timestamp);

impl Sample for bool {
    fn sample(source: &mut Source, _: i16) -> Self {
        source.one_in(2)
    }
}

impl Sample for Uuid {
    fn sample(source: &mut Source, _: i16) -> Self {
        if let Some(number) = source.varied(size_of::<Self>()) {
            return Self(u128::from(number).to_be_bytes());
        }
        if source.one_in(4) {
            return Self::ZERO;
        }
        let (high, low) = (u128::from(source.next_u64()), u128::from(source.next_u64()));
        Self((high << 64 | low).to_be_bytes())
    }
}

impl Sample for KafkaString {
    fn sample(source: &mut Source, _: i16) -> Self {
        if let Some(name) = source.name() {
            return name;
        }
        let length = if source.one_in(20) { 200 } else { source.below(12) };
        let symbols = ['a', 'Z', '0', '.', '_', '-', 'é', '漢', '😀'];
        (0..length).map(|_| symbols[source.below(symbols.len())]).collect::<String>().into()
    }
}

impl Sample for Bytes {
    fn sample(source: &mut Source, _: i16) -> Self {
        let length = if source.one_in(8) { 1000 + source.below(100) } else { source.below(40) };
        (0..length).map(|_| source.next_u64() as u8).collect()
    }
}

/// The operations on a message, with its type erased.
pub struct Codec {
    /// The message's name.
    pub name: &'static str,
    /// Versions that exist.
    pub versions: RangeInclusive<i16>,
    /// A random value, encoded.
    pub sample: fn(&mut Source, i16) -> Bytes,
    /// Decodes, then encodes the result again.
    pub recode: fn(Bytes, i16) -> Result<Bytes, DecodeError>,
    /// Decodes and drops the result.
    pub decode: fn(Bytes, i16) -> Result<(), DecodeError>,
    /// Bytes of memory that decoding takes beside the frame.
    pub decoded_bytes: fn(&Reader, i16) -> Result<usize, DecodeError>,
}

impl Codec {
    pub fn of<T: Message + Sample>() -> Self {
        Self {
            name: T::NAME,
            versions: T::VERSIONS,
            sample: |source, version| {
                let value = T::sample(source, version);
                let bytes = encode(&value, version);
                let decoded = decode_all::<T>(bytes.clone(), version);
                assert_eq!(decoded.as_ref(), Ok(&value), "{} version {version}", T::NAME);
                bytes
            },
            recode: |bytes, version| Ok(encode(&decode_all::<T>(bytes, version)?, version)),
            decode: |bytes, version| T::decode(&mut Reader::new(bytes), version).map(drop),
            decoded_bytes: T::decoded_bytes,
        }
    }
}

/// The schema attributes of one field.
pub struct Field {
    pub message: &'static str,
    /// The struct that contains it.
    pub owner: &'static str,
    /// Versions that have that struct.
    pub owner_versions: RangeInclusive<i16>,
    pub name: &'static str,
    /// Versions that have it.
    pub versions: RangeInclusive<i16>,
    /// Versions in which it may be absent.
    pub nullable: Option<RangeInclusive<i16>>,
    /// Versions that lack it may drop its value.
    pub ignorable: bool,
    /// The field's value in the struct's `Default`, formatted with `Debug`.
    pub default: String,
}

/// Encodes a message.
///
/// # Panics
/// If the version cannot carry it.
pub fn encode<T: Message>(value: &T, version: i16) -> Bytes {
    let mut writer = Writer::new();
    let result = value.encode(&mut writer, version);
    assert_eq!(result, Ok(()), "{} version {version}", T::NAME);
    let length = writer.len();
    let bytes = writer.into_bytes();
    assert_eq!(bytes.len(), length);
    bytes
}

/// Decodes a message that must fill `bytes` exactly.
///
/// # Errors
/// It is malformed, or something follows it.
pub fn decode_all<T: Message>(bytes: Bytes, version: i16) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes);
    let value = T::decode(&mut reader, version)?;
    reader.finish()?;
    Ok(value)
}

include!(concat!(env!("OUT_DIR"), "/samples.rs"));
