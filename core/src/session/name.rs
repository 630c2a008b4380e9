//! The name by which users refer to a Hit.

use std::fmt;
use std::str::FromStr;

use crate::protocol::HitKey;
use crate::protocol::ids::is_name;

/// The name of a Hit, in the form `HOST/HEX`. Knowing it gives access to the Hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HitName {
    /// The host of its slot.
    pub host: String,
    /// Its key.
    pub key: HitKey,
}

impl fmt::Display for HitName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.host, self.key)
    }
}

impl FromStr for HitName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = text.split_once('/').filter(|(host, _)| is_name(host));
        let (host, key) = named.ok_or("the KEY of a Hit has the form HOST/HEX; zhit client --open prints it")?;
        Ok(Self {
            host: host.to_owned(),
            key: key.parse()?,
        })
    }
}
