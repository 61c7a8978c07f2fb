//! `--cores`: which cores the shards run on.

use corelane_core::compact::CompactSort;
use corelane_server::sys::linux::memory_bytes_max_in;

/// Which cores the shards run on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Cores {
    /// Any cores, this many.
    Count(usize),
    /// The cores with these numbers.
    List(Vec<usize>),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CoresError {
    #[error("`{0}` is neither a number of cores nor a list like 0,1 or 2-5")]
    Malformed(String),
    #[error("`{0}` names a core twice")]
    Duplicate(String),
    #[error("--cores asks for {count} cores, and this process may use {} only", comma_separated(.allowed))]
    TooMany { count: usize, allowed: Vec<usize> },
    #[error("--cores names core {core}, and this process may use {} only", comma_separated(.allowed))]
    NotAllowed { core: usize, allowed: Vec<usize> },
}

fn comma_separated(cores: &[usize]) -> String {
    cores.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

impl Cores {
    pub(super) fn parse(text: &str) -> Result<Self, CoresError> {
        let wrong = || CoresError::Malformed(text.to_owned());
        if let Ok(count) = text.parse::<usize>() {
            // A node cannot run on zero cores, so 0 means core number 0.
            return Ok(if count > 0 { Self::Count(count) } else { Self::List(vec![0]) });
        }
        let mut list = Vec::new();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last): (usize, usize) =
                (first.trim().parse().map_err(|_| wrong())?, last.trim().parse().map_err(|_| wrong())?);
            if first > last || last - first >= corelane_core::limits::SHARDS_MAX {
                return Err(wrong());
            }
            list.extend(first..=last);
        }
        list.compact_sort();
        let named = list.len();
        list.dedup();
        if list.is_empty() {
            return Err(wrong());
        }
        if list.len() < named { Err(CoresError::Duplicate(text.to_owned())) } else { Ok(Self::List(list)) }
    }

    /// The numbers of the cores, out of those that the process may use.
    pub(super) fn choose(self, allowed: &[usize]) -> Result<Vec<usize>, CoresError> {
        match self {
            Self::Count(count) if count > allowed.len() => {
                Err(CoresError::TooMany { count, allowed: allowed.to_vec() })
            }
            Self::Count(count) => Ok(allowed[..count].to_vec()),
            Self::List(list) => match list.iter().find(|core| !allowed.contains(core)) {
                Some(core) => Err(CoresError::NotAllowed { core: *core, allowed: allowed.to_vec() }),
                None => Ok(list),
            },
        }
    }
}

/// A container's CPU quota may allow fewer cores than its affinity mask.
pub(super) fn within_quota() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The default number of shards. Each has caches of its own, and the allocator keeps freed memory for each thread.
pub(super) fn within_memory(notices: &mut Vec<String>) -> usize {
    const SHARD_MIB_MIN: usize = 64;
    let cores = within_quota();
    let limit = memory_bytes_max_in(&|path| std::fs::read_to_string(path).ok());
    let shards = limit.map_or(cores, |bytes| ((bytes >> 20) / SHARD_MIB_MIN).clamp(1, cores));
    if shards < cores {
        notices.push(format!(
            "the broker uses {shards} of {cores} cores, one for each {SHARD_MIB_MIN} MiB of its memory limit; raise \
             the limit, or set --cores"
        ));
    }
    shards
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_a_count_or_a_list() {
        assert_eq!(Cores::parse("2"), Ok(Cores::Count(2)));
        assert_eq!(Cores::parse("0"), Ok(Cores::List(vec![0])));
        assert_eq!(Cores::parse("0,1"), Ok(Cores::List(vec![0, 1])));
        assert_eq!(Cores::parse("3,"), Ok(Cores::List(vec![3])));
        assert_eq!(Cores::parse("6,2-4"), Ok(Cores::List(vec![2, 3, 4, 6])));
        for bad in ["", "x", "1,x", "4-2", "1,1", "0-99999", "-1", ","] {
            assert!(Cores::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_cores_that_the_process_may_use_are_chosen() {
        let choose = |text: &str| Cores::parse(text).unwrap().choose(&[2, 3, 7]).map_err(|error| error.to_string());
        assert_eq!(choose("1"), Ok(vec![2]));
        assert_eq!(choose("3"), Ok(vec![2, 3, 7]));
        assert_eq!(choose("7,2"), Ok(vec![2, 7]));
        assert_eq!(choose("4"), Err("--cores asks for 4 cores, and this process may use 2,3,7 only".to_owned()));
        assert_eq!(choose("2-4"), Err("--cores names core 4, and this process may use 2,3,7 only".to_owned()));
        assert!(choose("0").is_err());
    }
}
