//! References to values of the node and of the environment: the part of `${…}` in braces.

/// Whether this is a plain name: of letters, digits, `_`, `-` and `.`.
pub fn is_name(reference: &str) -> bool {
    let in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    reference.chars().all(in_name)
}

/// Splits `group["key"]`, the form for keys that are not identifiers, into group and key.
pub fn quoted_key(reference: &str) -> Option<(&str, &str)> {
    let (group, rest) = reference.split_once("[\"")?;
    Some((group, rest.strip_suffix("\"]")?))
}

/// Replaces all characters that shells do not accept in the name of a variable by `_`.
pub fn variable_name(name: &str) -> String {
    name.chars()
        .map(|c| {
            if c.is_ascii_alphanumeric() || c == '_' {
                c
            } else {
                '_'
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_valid_in_a_shell() {
        assert_eq!(variable_name("my-port.v2"), "my_port_v2");
    }
}
