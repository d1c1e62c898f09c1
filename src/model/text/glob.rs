//! Patterns for names, in which `*` stands for any text.

/// Whether `name` matches `pattern`, in which `*` matches any text.
pub fn glob(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else {
        return false;
    };
    let mut parts: Vec<&str> = parts.collect();
    let Some(last) = parts.pop() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_match_whole_names() {
        for (pattern, name, expected) in [
            ("*", "dc1", true),
            ("dc*", "dc1", true),
            ("dc1", "dc1", true),
            ("dc1", "dc11", false),
            ("*1", "dc1", true),
            ("d*1", "dc1", true),
            ("eu-*-prod", "eu-west-prod", true),
            ("eu-*-prod", "eu-west-test", false),
            ("w*b-*", "web-12", true),
            ("w*c", "web", false),
            ("we", "web", false),
            ("ab*", "ab", true),
            ("a*b", "aXbXb", true),
            ("*b", "aba", false),
            ("aba*ba", "aba", false),
        ] {
            assert_eq!(glob(pattern, name), expected, "{pattern} {name}");
        }
    }
}
