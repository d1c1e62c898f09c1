/// Longer texts are not typed by hand. The cost of the distance grows with the product of both
/// lengths, and names may be as long as a file.
const LENGTH_MAX: usize = 128;

/// The name in `known` that `given` is most likely a misspelling of. One typing mistake is
/// accepted, and one more for every four letters.
pub fn closest_match<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let length = given.chars().count();
    if length > LENGTH_MAX {
        return None;
    }
    let known = known
        .into_iter()
        .filter(|name| name.len() <= 4 * LENGTH_MAX);
    let near = known.filter_map(|name| {
        let (letters, mistakes_max) = (name.chars().count(), 1 + name.len() / 4);
        if length.abs_diff(letters) > mistakes_max {
            return None;
        }
        let mistakes = strsim::damerau_levenshtein(given, name);
        (mistakes <= mistakes_max).then_some((mistakes, name))
    });
    near.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_names_are_found() {
        let known = ["count", "constraint", "datacenters", "to"];
        assert_eq!(closest_match("conut", known), Some("count"));
        assert_eq!(closest_match("datacentres", known), Some("datacenters"));
        assert_eq!(closest_match("volume", known), None);
        assert_eq!(closest_match("x", known), None);
    }

    /// The distance between these would take more memory than there is.
    #[test]
    fn very_long_names_are_not_compared() {
        let (given, known) = ("a".repeat(20 << 20), "a".repeat(1 << 20));
        assert_eq!(closest_match(&given, [known.as_str()]), None);
        assert_eq!(closest_match(&known, [&known[1..]]), None);
    }
}
