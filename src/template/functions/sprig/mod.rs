//! The functions of sprig, whose names start with `sprig_`.
//!
//! Those that Go programs call `must…` are the same functions: all of them report errors.

mod date;
mod generic;
mod list;
mod map;
mod number;
mod random;
mod text;
mod url;

use super::{
    Function, Scope, Table, arguments, collection, hash, json, pattern, text as own, time,
};

/// The functions without their prefix.
const TABLES: [Table; 8] = [
    date::TABLE,
    generic::TABLE,
    list::TABLE,
    map::TABLE,
    number::TABLE,
    random::TABLE,
    text::TABLE,
    url::TABLE,
];

/// Functions that sprig has under a second name.
const SAME: &[(&str, &str)] = &[
    ("dateInZone", "date_in_zone"),
    ("dateModify", "date_modify"),
    ("mustAppend", "append"),
    ("mustChunk", "chunk"),
    ("mustCompact", "compact"),
    ("mustDateModify", "date_modify"),
    ("mustDeepCopy", "deepCopy"),
    ("mustFirst", "first"),
    ("mustFromJson", "fromJson"),
    ("mustHas", "has"),
    ("mustInitial", "initial"),
    ("mustLast", "last"),
    ("mustMerge", "merge"),
    ("mustMergeOverwrite", "mergeOverwrite"),
    ("mustPrepend", "prepend"),
    ("mustPush", "append"),
    ("mustRegexFind", "regexFind"),
    ("mustRegexFindAll", "regexFindAll"),
    ("mustRegexMatch", "regexMatch"),
    ("mustRegexReplaceAll", "regexReplaceAll"),
    ("mustRegexReplaceAllLiteral", "regexReplaceAllLiteral"),
    ("mustRegexSplit", "regexSplit"),
    ("mustRest", "rest"),
    ("mustReverse", "reverse"),
    ("mustSlice", "slice"),
    ("mustToDate", "toDate"),
    ("mustToJson", "toJson"),
    ("mustToPrettyJson", "toPrettyJson"),
    ("mustToRawJson", "toRawJson"),
    ("mustUniq", "uniq"),
    ("mustWithout", "without"),
    ("must_date_modify", "date_modify"),
    ("osBase", "base"),
    ("osClean", "clean"),
    ("osDir", "dir"),
    ("osExt", "ext"),
    ("osIsAbs", "isAbs"),
    ("push", "append"),
    ("trimall", "trimAll"),
    ("tuple", "list"),
];

/// Functions that are refused, with the reason.
pub(super) fn refused(name: &str) -> Option<&'static str> {
    let crypto = [
        "bcrypt",
        "buildCustomCert",
        "decryptAES",
        "derivePassword",
        "encryptAES",
        "genCA",
        "genCAWithKey",
        "genPrivateKey",
        "genSelfSignedCert",
        "genSelfSignedCertWithKey",
        "genSignedCert",
        "genSignedCertWithKey",
        "htpasswd",
    ];
    match name {
        "set" | "unset" => Some("maps cannot be changed; use sprig_merge or sprig_omit"),
        "getHostByName" => Some("a template cannot use the network"),
        "semver" | "semverCompare" => Some("use a constraint of the job"),
        _ if crypto.contains(&name) => Some("store the result in a variable"),
        _ => None,
    }
}

/// All functions, without their prefix.
pub(super) fn functions() -> impl Iterator<Item = (&'static str, Function)> {
    let all = || TABLES.into_iter().flatten().copied();
    let same = SAME.iter().filter_map(move |(name, other)| {
        let found = all().find(|(own, _)| own == other);
        found.map(|(_, function)| (*name, function))
    });
    all().chain(same)
}

/// The function that `name` is a second name of.
pub(super) fn first_name(name: &str) -> Option<&'static str> {
    let found = SAME.iter().find(|(own, _)| *own == name);
    found.map(|(_, first)| *first)
}
