//! The map that metadata images are made of.

/// A map in key order. A clone costs nothing and shares everything; changing an entry copies the few nodes above it.
///
/// Its nodes hold up to 32 entries: larger ones make lookups a little quicker and each change slower.
pub type SharedMap<K, V> = immutable_chunkmap::map::Map<K, V, 32>;

/// The same with smaller nodes, for the many maps that have one entry or a few.
pub(crate) type SmallSharedMap<K, V> = immutable_chunkmap::map::Map<K, V, 8>;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::Bound;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Images rely on this behaviour of a third-party crate.
        #[test]
        fn behaves_as_an_ordinary_map_and_leaves_its_clones_alone(
            steps in prop::collection::vec((0u16..600, prop::option::weighted(0.7, 0u8..4)), 0..900),
        ) {
            let (mut map, mut small, mut model) = (SharedMap::new(), SmallSharedMap::new(), BTreeMap::new());
            let mut earlier = (map.clone(), small.clone(), model.clone());
            for (number, (key, value)) in steps.into_iter().enumerate() {
                match value {
                    Some(3) => {
                        let theirs = model.get_mut(&key);
                        prop_assert_eq!(map.get_mut_cow(&key).is_some(), theirs.is_some());
                        for value in [map.get_mut_cow(&key), small.get_mut_cow(&key), theirs].into_iter().flatten() {
                            *value = 9;
                        }
                    }
                    Some(value) => {
                        let before = model.insert(key, value);
                        prop_assert_eq!([map.insert_cow(key, value), small.insert_cow(key, value)], [before; 2]);
                    }
                    None => {
                        let before = model.remove(&key);
                        prop_assert_eq!([map.remove_cow(&key), small.remove_cow(&key)], [before; 2]);
                    }
                }
                prop_assert_eq!([map.len(), small.len()], [model.len(); 2]);
                if number % 97 == 0 {
                    earlier = (map.clone(), small.clone(), model.clone());
                }
            }
            for (map, small, model) in [(map, small, model), earlier] {
                prop_assert!(map.into_iter().eq(&model) && small.into_iter().eq(&model));
                for key in 0..600 {
                    prop_assert_eq!([map.get(&key), small.get(&key)], [model.get(&key); 2]);
                }
                let from = (Bound::Included(&300), Bound::Unbounded);
                prop_assert!(map.range::<u16, _>(from).eq(model.range(300..)));
            }
        }
    }
}
