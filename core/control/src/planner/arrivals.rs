//! Chooses the disk of a replica that a plan sends to a broker.
//!
//! A broker creates a log before it knows its size. So it may choose only while every disk has the room. Otherwise the
//! controller or the command names the disk. `K` identifies one.

use super::disks::{Disk, representative};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<K> {
    Any,
    On(K),
    Nowhere,
}

/// The bytes that copies may take on each open disk, with its index. A file system counts once.
pub fn rooms(disks: &[Disk]) -> impl Iterator<Item = (usize, u64)> {
    let open = disks.iter().enumerate().filter(|(index, it)| it.is_open() && representative(disks, *index) == *index);
    open.filter_map(|(index, disk)| Some((index, disk.room?.disk_bytes)))
}

/// `other_bytes` are those of the replicas that arrive at the same time, and are not reserved yet.
#[must_use]
pub fn place<K: Copy>(rooms: &[(K, u64)], bytes: u64, other_bytes: u64) -> Place<K> {
    // A disk without any room pauses even the copy of an empty log.
    let all_bytes = bytes.saturating_add(other_bytes).max(1);
    if rooms.len() < 2 || rooms.iter().all(|(_, room)| *room >= all_bytes) {
        return Place::Any;
    }
    let roomiest = rooms.iter().max_by_key(|(_, room)| *room).filter(|(_, room)| *room >= bytes);
    roomiest.map_or(Place::Nowhere, |(disk, _)| Place::On(*disk))
}

/// Counts bytes that are on their way. They count against all disks if theirs is unknown.
pub fn reserve<K: Copy + PartialEq>(rooms: &mut [(K, u64)], disk: Option<K>, bytes: u64) {
    let known = disk.filter(|disk| rooms.iter().any(|(other, _)| other == disk));
    for (_, room) in rooms.iter_mut().filter(|(other, _)| known.is_none_or(|disk| disk == *other)) {
        *room = room.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_named_unless_all_have_the_room() {
        let mut rooms = [('a', 60), ('b', 100)];
        assert_eq!(place(&rooms, 60, 0), Place::Any);
        assert_eq!(place(&rooms, 50, 50), Place::On('b'));
        assert_eq!(place(&rooms, 101, 0), Place::Nowhere);
        reserve(&mut rooms, Some('b'), 50);
        assert_eq!(place(&rooms, 55, 0), Place::On('a'));
        reserve(&mut rooms, None, 50);
        assert_eq!((rooms, place(&rooms, 0, 0)), ([('a', 10), ('b', 0)], Place::On('a')));
    }
}
