//! Versions and version constraints: `>= 1.6, < 2.0`, `~> 1.2`.

use std::cmp::Ordering;

/// A parsed version: its numbers, and the pre-release that follows a dash.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    numbers: Vec<u64>,
    pre: String,
}

/// One comparison: `>= 1.6`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Comparison {
    operator: String,
    version: Version,
}

/// A version constraint that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Malformed constraint: {0}")]
pub struct ConstraintError(String);

/// Checks the syntax of a version constraint.
pub fn check_constraint(constraint: &str) -> Result<(), ConstraintError> {
    parse_constraint(constraint).map(|_| ())
}

/// Whether `version` satisfies `constraint`. With `strict`, pre-releases compare as semantic
/// versions do; otherwise a pre-release only satisfies a constraint that names a pre-release.
pub fn satisfies(version: &str, constraint: &str, strict: bool) -> bool {
    let (Some(version), Ok(comparisons)) = (parse(version), parse_constraint(constraint)) else {
        return false;
    };
    comparisons.iter().all(|c| holds(&version, c, strict))
}

fn parse_constraint(constraint: &str) -> Result<Vec<Comparison>, ConstraintError> {
    constraint
        .split(',')
        .map(|text| {
            let text = text.trim();
            let at = text
                .find(|c: char| !"=!<>~".contains(c))
                .unwrap_or(text.len());
            let (operator, version) = text.split_at(at);
            let known = ["", "=", "!=", ">", "<", ">=", "<=", "~>"].contains(&operator);
            let version = parse(version.trim()).filter(|_| known);
            version
                .map(|version| Comparison {
                    operator: operator.to_string(),
                    version,
                })
                .ok_or_else(|| ConstraintError(text.to_string()))
        })
        .collect()
}

fn parse(text: &str) -> Option<Version> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let text = text.split('+').next().unwrap_or_default();
    let (numbers, pre) = text.split_once('-').unwrap_or((text, ""));
    let numbers: Option<Vec<u64>> = numbers.split('.').map(|n| n.parse().ok()).collect();
    Some(Version {
        numbers: numbers?,
        pre: pre.to_string(),
    })
}

fn holds(version: &Version, comparison: &Comparison, strict: bool) -> bool {
    let wanted = &comparison.version;
    let order = compare(version, wanted);
    let comparable = strict || version.pre.is_empty() || !wanted.pre.is_empty();
    match comparison.operator.as_str() {
        "" | "=" => order == Ordering::Equal,
        "!=" => order != Ordering::Equal,
        ">" => comparable && order == Ordering::Greater,
        "<" => comparable && order == Ordering::Less,
        ">=" => comparable && order.is_ge(),
        "<=" => comparable && order.is_le(),
        _ => comparable && order.is_ge() && shares_prefix(version, wanted),
    }
}

/// `~> 1.2.3` allows 1.2.x from 1.2.3 on, `~> 1.2` allows 1.x from 1.2 on.
fn shares_prefix(version: &Version, wanted: &Version) -> bool {
    let fixed = wanted.numbers.len().saturating_sub(1).max(1);
    (0..fixed).all(|i| number(version, i) == number(wanted, i))
}

fn number(version: &Version, at: usize) -> u64 {
    version.numbers.get(at).copied().unwrap_or(0)
}

fn compare(left: &Version, right: &Version) -> Ordering {
    let longest = left.numbers.len().max(right.numbers.len());
    (0..longest)
        .map(|i| number(left, i).cmp(&number(right, i)))
        .find(|o| o.is_ne())
        .unwrap_or_else(|| compare_pre(&left.pre, &right.pre))
}

/// Orders pre-releases part by part, numbers as numbers; the release itself comes after them.
fn compare_pre(left: &str, right: &str) -> Ordering {
    match (left.is_empty(), right.is_empty()) {
        (true, true) => return Ordering::Equal,
        (true, false) => return Ordering::Greater,
        (false, true) => return Ordering::Less,
        (false, false) => {}
    }
    let part = |l: &str, r: &str| match (l.parse::<u64>(), r.parse::<u64>()) {
        (Ok(l), Ok(r)) => l.cmp(&r),
        (Ok(_), Err(_)) => Ordering::Less,
        (Err(_), Ok(_)) => Ordering::Greater,
        (Err(_), Err(_)) => l.cmp(r),
    };
    let (lefts, rights) = (left.split('.'), right.split('.'));
    lefts
        .clone()
        .zip(rights.clone())
        .map(|(l, r)| part(l, r))
        .find(|o| o.is_ne())
        .unwrap_or_else(|| lefts.count().cmp(&rights.count()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_compare_versions() {
        for (version, constraint, expected) in [
            ("1.2.3", ">= 1.2, < 1.3", true),
            ("1.2.3", "~> 1.2", true),
            ("1.9", "~> 1.2", true),
            ("2.0", "~> 1.2", false),
            ("1.2.9", "~> 1.2.3", true),
            ("1.3.0", "~> 1.2.3", false),
            ("1.2", "= 1.2.0", true),
            ("v1.2", "1.2.0", true),
            ("1.2", "!= 1.2.0", false),
            ("nonsense", ">= 0", false),
        ] {
            assert_eq!(
                satisfies(version, constraint, false),
                expected,
                "{version} {constraint}"
            );
        }
        assert!(check_constraint(">= x").is_err());
        assert!(check_constraint("=> 1").is_err());
    }

    #[test]
    fn a_prerelease_is_below_its_release() {
        assert!(!satisfies("2.0.6-dev", ">= 2.0.6", true));
        assert!(satisfies("2.0.6-dev", ">= 1.4.0", true));
        assert!(satisfies("2.0.6-rc.10", "> 2.0.6-rc.9", true));
        // A constraint on releases excludes pre-releases, unless the comparison is strict.
        assert!(!satisfies("2.0.6-dev", ">= 1.4.0", false));
    }
}
