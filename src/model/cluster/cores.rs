//! CPU cores that tasks have for themselves.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The numbers of cores.
pub type CoreSet = BTreeSet<u16>;

/// How the cores of a task are to be spread over the NUMA nodes of its machine.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum NumaAffinity {
    #[default]
    None,
    /// On one NUMA node if that is possible.
    Prefer,
    /// On one NUMA node, or the task does not run.
    Require,
}

impl NumaAffinity {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }
}

/// Parses numbers and ranges, such as `0-3,8`. Returns the part that is neither as the error.
pub fn parse(text: &str) -> Result<CoreSet, String> {
    let mut cores = CoreSet::new();
    for part in text.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        match (first.trim().parse::<u16>(), last.trim().parse::<u16>()) {
            (Ok(first), Ok(last)) if first <= last => cores.extend(first..=last),
            (Ok(_) | Err(_), Ok(_) | Err(_)) => return Err(part.to_string()),
        }
    }
    Ok(cores)
}

/// The text that [`parse`] reads.
pub fn text(cores: &CoreSet) -> String {
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    for core in cores {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == *core => *last = *core,
            Some(_) | None => ranges.push((*core, *core)),
        }
    }
    let ranges = ranges.iter().map(|(first, last)| {
        if first == last {
            first.to_string()
        } else {
            format!("{first}-{last}")
        }
    });
    ranges.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_written_as_ranges() {
        let cores = parse("7, 0-2,3").unwrap();
        assert_eq!(cores, CoreSet::from([0, 1, 2, 3, 7]));
        assert_eq!(text(&cores), "0-3,7");
        assert_eq!(
            (parse(""), text(&CoreSet::new())),
            (Ok(CoreSet::new()), String::new())
        );
        for bad in ["3-1", "a", "1-", "70000", "-1"] {
            assert_eq!(parse(&format!("0,{bad}")), Err(bad.to_string()));
        }
    }
}
