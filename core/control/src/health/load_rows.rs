//! The rows in which a broker tells a command its room and its traffic, so that the command plans as the controller.
//!
//! DescribeConfigs returns them if the request names [`KEY`]. The first has the room, and then the file system of each
//! directory, in the order of DescribeLogDirs. The others have a line for each partition with traffic. A later release
//! may append numbers to any line.

use std::fmt::Write;

use corelane_core::base::PartitionIndex;

use crate::planner::{Room, Space, Traffic};

pub const KEY: &str = "corelane.node.load";
const ROOM_NUMBERS: usize = 5;

#[must_use]
pub fn write_room(Room { sum_bytes, disk_bytes, space }: Room) -> String {
    format!("{sum_bytes} {disk_bytes} {} {} {}", space.total_bytes, space.used_bytes, space.floor_bytes)
}

#[must_use]
pub fn read_room(row: &str) -> Option<Room> {
    let [sum_bytes, disk_bytes, total_bytes, used_bytes, floor_bytes] = *numbers(row).first_chunk()?;
    Some(Room { sum_bytes, disk_bytes, space: Space { total_bytes, used_bytes, floor_bytes } })
}

pub fn append_file_system(row: &mut String, file_system: u64) {
    let _ = write!(row, " {file_system}");
}

/// Returns 0 if the row does not tell it.
#[must_use]
pub fn read_file_system(row: &str, directory: usize) -> u64 {
    numbers(row).get(ROOM_NUMBERS + directory).copied().unwrap_or_default()
}

#[must_use]
pub fn write_traffic(topic: &str, index: PartitionIndex, traffic: Traffic) -> String {
    format!("{topic} {index} {} {}\n", traffic.bytes_in, traffic.bytes_out)
}

#[must_use]
pub fn read_traffic(line: &str) -> Option<(&str, i32, Traffic)> {
    let (topic, rest) = line.split_once(' ')?;
    let [index, bytes_in, bytes_out] = *numbers(rest).first_chunk()?;
    Some((topic, index.try_into().ok()?, Traffic { bytes_in, bytes_out }))
}

fn numbers(text: &str) -> Vec<u64> {
    text.split(' ').map_while(|word| word.parse().ok()).collect()
}
