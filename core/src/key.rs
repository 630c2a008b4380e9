//! Public keys, and the text encoding of both kinds of key: Bech32m, whose checksum catches typos.

use std::fmt;
use std::str::FromStr;

use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32m, Hrp};

use crate::text::{KEY_CHARS, SECRET_PREFIX as SECRET, is_dash};

/// Prefix of a public key, before the `1`.
pub const PUBLIC: &str = "zhit";

/// Characters in the short form of a public key.
const SHORT_CHARS: usize = 12;

/// Bytes of a public or secret key.
pub const BYTES: usize = 32;

/// The public keys in zhit's documentation and examples.
const SAMPLE_KEYS: [&str; 3] = [
    "zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la",
    "zhit1r6pxsfjruc7mjpngzeehew2urpf6efcl4qa9k6kkv2ru9pcr6qvq43mmg7",
    "zhit1r9kylv4cu34jepmr688xyp0ved6r3xfk89twkcswwjmtxr6s2e2qmp4zxs",
];

/// A public key, which is safe to share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; BYTES]);

/// Why a text is not a valid key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the error messages describe the variants")]
pub enum BadKey {
    #[error(
        "this is a secret key, and anyone who reads this text now knows it; make a new key with zhit keygen, and put its public key \
         here"
    )]
    Secret,
    #[error("this is a public key, but a secret key is needed; make one with zhit keygen")]
    Public,
    #[error("this is not a key: keys begin with zhit1; print yours with zhit keygen -y")]
    Other,
    #[error("this key has a typing error or is incomplete; copy it again from the output of zhit keygen -y")]
    Damaged,
    #[error(
        "this file contains no secret key (secret keys begin with zhit-secret-1); check the path, copy the whole key, or make a new one \
         with zhit keygen --out FILE"
    )]
    NoSecret,
    #[error(
        "this secret key is mistyped or incomplete; copy it again, or make a new key with zhit keygen --out FILE and \
         update the layouts"
    )]
    DamagedSecret,
}

/// Finds a key with this prefix in a text. Fails with `wrong_kind` if it finds only a key with `other_prefix`.
pub fn parse(text: &str, prefix: &str, other_prefix: &str, wrong_kind: BadKey) -> Result<[u8; BYTES], BadKey> {
    // Word processors replace hyphens with dashes.
    let text = text.to_ascii_lowercase().replace(is_dash, "-");
    let behind = |prefix: &str| text.split_once(&format!("{prefix}1")).map(|(_, rest)| rest);
    let Some(rest) = behind(prefix) else {
        if behind(other_prefix).is_some() {
            return Err(wrong_kind);
        }
        return Err(BadKey::Other);
    };
    // A key that was sent in a message may contain line breaks.
    let mut data: String = rest
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(KEY_CHARS)
        .collect();
    data.insert_str(0, &format!("{prefix}1"));
    let checked = CheckedHrpstring::new::<Bech32m>(&data).map_err(|_| BadKey::Damaged)?;
    let bytes: Vec<u8> = checked.byte_iter().collect();
    bytes.try_into().map_err(|_| BadKey::Damaged)
}

/// Encodes a key as text with this prefix.
pub fn text(kind: &str, bytes: &[u8]) -> String {
    let text = Hrp::parse(kind).map(|kind| bech32::encode::<Bech32m>(kind, bytes));
    // This never fails: both prefixes are valid, and 32 bytes are short enough.
    text.ok().and_then(Result::ok).unwrap_or_default()
}

impl PublicKey {
    /// Whether the key comes from zhit's examples. Such a key is refused, because its secret key may be public.
    pub fn is_sample(&self) -> bool {
        SAMPLE_KEYS.contains(&self.to_string().as_str())
    }

    /// The bytes of the key.
    pub const fn as_bytes(&self) -> &[u8; BYTES] {
        &self.0
    }

    /// The key with these bytes, or `None` unless there are exactly 32.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// The first characters, which suffice to find the key in a layout.
    pub fn short(&self) -> String {
        let whole = self.to_string();
        format!("{}…", whole.get(..SHORT_CHARS).unwrap_or(&whole))
    }
}

impl FromStr for PublicKey {
    type Err = BadKey;
    fn from_str(text: &str) -> Result<Self, BadKey> {
        parse(text, PUBLIC, SECRET, BadKey::Secret).map(Self)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&text(PUBLIC, &self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl From<[u8; BYTES]> for PublicKey {
    fn from(bytes: [u8; BYTES]) -> Self {
        Self(bytes)
    }
}
