//! Checks access control: a token is valid until it is deleted or expires, and then never again.

use std::sync::Arc;

use parking_lot::Mutex;

use tumen_env::Entropy;
use tumen_env::sim::SimEntropy;

/// The management token with which all operators work. Open clusters ignore it.
pub const MANAGEMENT: &str = "5ec2e700-0000-4000-8000-000000000001";

/// The shortest life of a token, in seconds.
pub const MIN_TTL: u64 = 2;

/// The clocks of healthy machines agree within this time, in nanoseconds.
const TOLERANCE: i64 = 1_000_000_000;

/// Tokens that operators have created, and what became of requests with them. Clones share them.
#[derive(Clone, Default)]
pub struct Tokens(Arc<Mutex<Vec<Token>>>);

/// A created token.
#[derive(Clone, Debug)]
pub struct Token {
    pub accessor: String,
    pub secret: String,
    /// When it expires, in Unix nanoseconds.
    pub expires: Option<i64>,
    /// When its deletion was requested first.
    deleting: Option<i64>,
    /// When its deletion was acknowledged first.
    deleted: Option<i64>,
    uses: Vec<Use>,
}

/// A request with a token.
#[derive(Clone, Copy, Debug)]
pub struct Use {
    pub began: i64,
    pub ended: i64,
    pub permitted: bool,
}

impl Tokens {
    pub fn add(&self, accessor: &str, secret: &str, expires: Option<i64>) {
        self.0.lock().push(Token {
            accessor: accessor.to_owned(),
            secret: secret.to_owned(),
            expires,
            deleting: None,
            deleted: None,
            uses: Vec::new(),
        });
    }

    /// A random one, which may have been deleted.
    pub fn draw(&self, rng: &SimEntropy) -> Option<Token> {
        let tokens = self.0.lock();
        let count = tokens.len() as u64;
        (count > 0).then(|| tokens[rng.range(0..count) as usize].clone())
    }

    pub fn deleting(&self, secret: &str, at: i64) {
        self.change(secret, |token| {
            token.deleting.get_or_insert(at);
        });
    }

    pub fn deleted(&self, secret: &str, at: i64) {
        self.change(secret, |token| {
            token.deleted.get_or_insert(at);
        });
    }

    pub fn used(&self, secret: &str, request: Use) {
        self.change(secret, |token| token.uses.push(request));
    }

    fn change(&self, secret: &str, change: impl FnMut(&mut Token)) {
        let mut tokens = self.0.lock();
        tokens
            .iter_mut()
            .filter(|token| token.secret == secret)
            .for_each(change);
    }

    /// Returns all violations. With wrong clocks, tokens may expire at other times.
    pub fn check(&self, clocks_were_right: bool) -> Vec<String> {
        let tokens = self.0.lock();
        let wrong = tokens.iter().flat_map(|token| {
            let uses = token.uses.iter();
            uses.filter_map(|used| token.violation(*used, clocks_were_right))
        });
        wrong.collect()
    }
}

impl Token {
    fn violation(&self, request: Use, clocks_were_right: bool) -> Option<String> {
        let Use {
            began,
            ended,
            permitted,
        } = request;
        let name = &self.accessor;
        if permitted {
            if self.deleted.is_some_and(|at| began > at) {
                return Some(format!("token {name} was accepted after its deletion"));
            }
            let expired = self.expires.is_some_and(|at| began > at + TOLERANCE);
            return (expired && clocks_were_right)
                .then(|| format!("token {name} was accepted after its end"));
        }
        let deleting = self.deleting.is_some_and(|at| ended >= at);
        let expiring = self.expires.is_some_and(|at| ended + TOLERANCE >= at) || !clocks_were_right;
        (!deleting && !expiring).then(|| format!("token {name} was refused during its life"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// The violations of one request with a token that is deleted from second 10 to 12, or expires
    /// then.
    fn check(deleted: bool, (began, ended): (i64, i64), permitted: bool) -> usize {
        let tokens = Tokens::default();
        tokens.add("a", "s", (!deleted).then_some(11 * SECOND));
        if deleted {
            tokens.deleting("s", 10 * SECOND);
            tokens.deleted("s", 12 * SECOND);
        }
        let (began, ended) = (began * SECOND, ended * SECOND);
        tokens.used(
            "s",
            Use {
                began,
                ended,
                permitted,
            },
        );
        tokens.check(true).len()
    }

    #[test]
    fn tokens_are_valid_until_their_end() {
        for deleted in [true, false] {
            assert_eq!(check(deleted, (1, 2), true), 0);
            assert_eq!(check(deleted, (1, 2), false), 1);
            assert_eq!(check(deleted, (10, 12), true), 0);
            assert_eq!(check(deleted, (10, 12), false), 0);
            assert_eq!(check(deleted, (13, 14), true), 1);
            assert_eq!(check(deleted, (13, 14), false), 0);
        }
    }
}
