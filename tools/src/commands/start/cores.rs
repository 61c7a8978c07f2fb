//! `--cores`: which cores the shards run on.

/// Which cores the shards run on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Cores {
    /// So many, whichever.
    Count(usize),
    /// These.
    List(Vec<usize>),
}

impl Cores {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is neither a number of cores nor a list like 0,1 or 2-5");
        if let Ok(count) = text.parse::<usize>() {
            // No node runs on no core, so 0 can only be the first one's number.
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
        list.sort_unstable();
        let named = list.len();
        list.dedup();
        if list.is_empty() {
            return Err(wrong());
        }
        if list.len() < named { Err(format!("`{text}` names a core twice")) } else { Ok(Self::List(list)) }
    }

    /// The numbers of the cores, out of those that the process may use.
    pub(super) fn choose(self, allowed: &[usize]) -> Result<Vec<usize>, String> {
        let may_use = || {
            let numbers: Vec<String> = allowed.iter().map(ToString::to_string).collect();
            format!("this process may use {} only", numbers.join(","))
        };
        match self {
            Self::Count(count) if count > allowed.len() => {
                Err(format!("--cores asks for {count} cores, and {}", may_use()))
            }
            Self::Count(count) => Ok(allowed[..count].to_vec()),
            Self::List(list) => match list.iter().find(|core| !allowed.contains(core)) {
                Some(core) => Err(format!("--cores names core {core}, and {}", may_use())),
                None => Ok(list),
            },
        }
    }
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
        let choose = |text: &str| Cores::parse(text).unwrap().choose(&[2, 3, 7]);
        assert_eq!(choose("1"), Ok(vec![2]));
        assert_eq!(choose("3"), Ok(vec![2, 3, 7]));
        assert_eq!(choose("7,2"), Ok(vec![2, 7]));
        assert_eq!(choose("4"), Err("--cores asks for 4 cores, and this process may use 2,3,7 only".to_owned()));
        assert_eq!(choose("2-4"), Err("--cores names core 4, and this process may use 2,3,7 only".to_owned()));
        assert!(choose("0").is_err());
    }
}
