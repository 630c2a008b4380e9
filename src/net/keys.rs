//! Keys, which identify hosts, programs and people to other hosts.
//!
//! The layout contains public keys, such as `zhit1…`, and each secret key is stored in a file. Both are encoded as
//! Bech32m, whose checksum catches typos. The parser can therefore tolerate uppercase letters, quotes, whitespace,
//! invisible characters and a trailing comment.

pub mod file;

use std::fmt;
use std::str::FromStr;

use zhit_core::key::{BYTES, BadKey, PUBLIC, PublicKey, parse, text};
use zhit_core::text::SECRET_PREFIX as SECRET;

/// A secret key and its public key.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyPair {
    secret: [u8; BYTES],
    public: PublicKey,
}

impl KeyPair {
    /// Creates a new key.
    ///
    /// # Errors
    /// If the kernel cannot supply random bytes.
    pub fn generate() -> Result<Self, getrandom::Error> {
        let mut secret = [0; BYTES];
        getrandom::fill(&mut secret)?;
        Ok(Self::of(secret))
    }

    fn of(secret: [u8; BYTES]) -> Self {
        let public = PublicKey::from(zmq_ext::curve_public(&secret));
        Self { secret, public }
    }

    /// The public key.
    pub const fn public(&self) -> PublicKey {
        self.public
    }

    /// The secret key.
    pub const fn secret(&self) -> &[u8; BYTES] {
        &self.secret
    }

    /// The text for a key file.
    fn to_text(&self) -> String {
        let secret = text(SECRET, &self.secret);
        format!("# The secret key of {}. Do not share it.\n{secret}\n", self.public)
    }
}

impl FromStr for KeyPair {
    type Err = BadKey;

    /// Parses the text of a key file: a secret key, and comments.
    fn from_str(text: &str) -> Result<Self, BadKey> {
        let lines = text.split(['\n', '\r']);
        let lines: Vec<&str> = lines.map(|line| line.split('#').next().unwrap_or(line)).collect();
        let secret = parse(&lines.join("\n"), SECRET, PUBLIC, BadKey::Public);
        secret.map(Self::of).map_err(|error| match error {
            BadKey::Other => BadKey::NoSecret,
            BadKey::Damaged => BadKey::DamagedSecret,
            error => error,
        })
    }
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the pair of {}", self.public)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_keys_can_be_parsed() {
        let pair = KeyPair::generate().unwrap();
        let public = pair.public().to_string();
        assert!(public.starts_with("zhit1") && public.len() < 70, "{public}");
        assert_eq!(public.parse(), Ok(pair.public()));
        assert_eq!(pair.to_text().parse(), Ok(pair.clone()));
        assert_eq!(format!("{pair:?}"), format!("the pair of {public}"));
    }

    #[test]
    fn keys_are_read_as_people_copy_them() {
        let pair = KeyPair::generate().unwrap();
        let text = pair.to_text();
        let (comment, secret) = text.trim_end().split_once('\n').unwrap();
        let public = pair.public().to_string();
        for (before, after) in [
            ("", ""),
            ("\u{feff}", "\r\n"),
            ("\"", "\""),
            ("\u{201c}", "\u{201d}"),
            ("\n\n  ", "  # of alpha\n"),
            ("\r", "\r"),
            ("ZHIT_KEY=", " root@alpha"),
        ] {
            let copies = |key: &str| {
                let (start, end) = key.split_at(40);
                [
                    key.to_owned(),
                    key.to_uppercase(),
                    format!("{start}\n  {end}"),
                    format!("{start}\u{200b}{end}"),
                    key.replace('-', "\u{2011}"),
                ]
            };
            for copy in copies(&public) {
                assert_eq!(format!("{before}{copy}{after}").parse(), Ok(pair.public()), "{copy}");
            }
            for copy in copies(secret) {
                let file = format!("{comment}\n{before}{copy}{after}");
                assert!(file.parse() == Ok(pair.clone()), "{before:?} {after:?}");
            }
        }
    }

    #[test]
    fn an_invalid_key_has_a_specific_error() {
        let pair = KeyPair::generate().unwrap();
        let text = pair.to_text();
        let secret = text.lines().last().unwrap();
        let public = pair.public().to_string();
        assert_eq!(secret.parse::<PublicKey>(), Err(BadKey::Secret));
        assert_eq!(public.parse::<KeyPair>(), Err(BadKey::Public));
        assert_eq!("AAAAC3NzaC1lZDI1NTE5".parse::<PublicKey>(), Err(BadKey::Other));
        assert_eq!(public[..public.len() - 1].parse::<PublicKey>(), Err(BadKey::Damaged));
        for at in 5..public.len() {
            let mut wrong = public.clone().into_bytes();
            wrong[at] = if wrong[at] == b'q' { b'p' } else { b'q' };
            let wrong = String::from_utf8(wrong).unwrap();
            assert_eq!(wrong.parse::<PublicKey>(), Err(BadKey::Damaged), "{wrong}");
        }
    }
}
