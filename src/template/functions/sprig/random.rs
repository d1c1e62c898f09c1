//! Random values. The seed of the rendering decides them, so a file keeps its passwords when it is
//! rendered again.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, RngCore, SeedableRng};

use super::arguments::{exactly, integer, texts};
use super::{Scope, Table};
use tumen_gotemplate::Value;

pub(super) const TABLE: Table = &[
    ("randAlpha", |scope, arguments| {
        string(scope, arguments, |c| c.is_ascii_alphabetic())
    }),
    ("randAlphaNum", |scope, arguments| {
        string(scope, arguments, |c| c.is_ascii_alphanumeric())
    }),
    ("randAscii", |scope, arguments| {
        string(scope, arguments, |c| matches!(c, ' '..='~'))
    }),
    ("randBytes", |scope, arguments| {
        use base64::Engine as _;
        let mut bytes = vec![0; count(scope, arguments)?];
        generator(scope).fill_bytes(&mut bytes);
        Ok(base64::prelude::BASE64_STANDARD.encode(bytes).into())
    }),
    ("randInt", |scope, arguments| {
        let [start, end] = exactly(arguments)?;
        let range = integer(start)?..integer(end)?;
        if range.is_empty() {
            return Err("the range is empty".to_string());
        }
        Ok(generator(scope).random_range(range).into())
    }),
    ("randNumeric", |scope, arguments| {
        string(scope, arguments, |c| c.is_ascii_digit())
    }),
    ("shuffle", |scope, arguments| {
        let mut characters: Vec<char> = texts::<1>(arguments)?[0].chars().collect();
        characters.shuffle(&mut generator(scope));
        Ok(characters.into_iter().collect::<String>().into())
    }),
    ("uuidv4", |scope, _| {
        let mut bytes = [0; 16];
        generator(scope).fill_bytes(&mut bytes);
        Ok(uuid::Builder::from_random_bytes(bytes)
            .into_uuid()
            .to_string()
            .into())
    }),
];

/// Each call has a generator of its own, from the seed and the number of the call.
fn generator(scope: &Scope<'_>) -> StdRng {
    let call = scope.random.get();
    scope.random.set(call + 1);
    let mut generator = StdRng::from_seed(scope.context.seed);
    let mut seed = [0; 32];
    generator.fill_bytes(&mut seed);
    for (byte, call) in seed.iter_mut().zip(call.to_le_bytes()) {
        *byte ^= call;
    }
    StdRng::from_seed(seed)
}

fn count(scope: &Scope<'_>, arguments: &[Value]) -> Result<usize, String> {
    let count = usize::try_from(integer(&exactly::<1>(arguments)?[0])?).unwrap_or(0);
    scope.budget.create(count.saturating_mul(8))?;
    Ok(count)
}

fn string(
    scope: &Scope<'_>,
    arguments: &[Value],
    accepts: fn(char) -> bool,
) -> Result<Value, String> {
    let count = count(scope, arguments)?;
    let alphabet: Vec<char> = ('\0'..='~').filter(|c| accepts(*c)).collect();
    let mut generator = generator(scope);
    let random = (0..count).map(|_| alphabet[generator.random_range(0..alphabet.len())]);
    Ok(random.collect::<String>().into())
}
