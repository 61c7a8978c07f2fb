//! The rows in which a broker tells a command its room and its traffic, so that the command plans as the controller.
//!
//! DescribeConfigs returns them if the request names [`KEY`]. The first has the room, and the others a line for each
//! partition with traffic. A later release may append numbers to any line.

use corelane_core::base::PartitionIndex;

use crate::planner::{Room, Space, Traffic};

pub const KEY: &str = "corelane.node.load";

#[must_use]
pub fn write_room(Room { sum_bytes, disk_bytes, space }: Room) -> String {
    format!("{sum_bytes} {disk_bytes} {} {} {}", space.total_bytes, space.used_bytes, space.floor_bytes)
}

#[must_use]
pub fn read_room(row: &str) -> Option<Room> {
    let [sum_bytes, disk_bytes, total_bytes, used_bytes, floor_bytes] = *numbers(row).first_chunk()?;
    Some(Room { sum_bytes, disk_bytes, space: Space { total_bytes, used_bytes, floor_bytes } })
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
