//! Reads the named entries of a layout: hosts and guests. `pools.rs` reads the pools.
//!
//! An entry can inherit keys from another through YAML's merge key, `<<: *other`. Its own keys take precedence.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use zhit_core::key::PublicKey;

use super::addresses::SrvName;
use super::kind::{Kind, Parsed, value};
use super::scalars::{Count, Name};
use super::{Guest, HITS_MAX, HOSTS_MAX, Host};
use crate::net::Address;

/// An entry has at most two keys: the new one and the old one.
const KEYS_MAX: usize = 2;

/// The maximum number of guests in a cluster.
const GUESTS_MAX: usize = 10_000;

/// A named entry, of which a layout can have several.
pub(super) trait Entry: Kind<Value = Self> {
    /// Its name in messages.
    const WHAT: &'static str;
    /// The maximum number of entries.
    const MOST: usize;
    /// Describes the expected form of the whole mapping, for error messages.
    const ALL: &'static str;
}

/// All entries of a kind, by name.
impl<V: Entry> Kind for BTreeMap<String, V> {
    type Value = Self;
    const EXPECTED: &'static str = V::ALL;

    fn of_nothing() -> Option<Self> {
        Some(Self::new())
    }

    fn of_keys<'de, A: MapAccess<'de>>(mut keys: A) -> Result<Self, A::Error> {
        let mut all = Self::new();
        let mut bases = Vec::new();
        while let Some(name) = keys.next_key_seed(NewName(&all))? {
            match name {
                Some(name) => drop(all.insert(name, keys.next_value::<Parsed<V>>()?.0)),
                None => bases = keys.next_value::<Parsed<Bases<Self>>>()?.0,
            }
        }
        for (name, entry) in bases.into_iter().flatten() {
            all.entry(name).or_insert(entry);
        }
        Ok(all)
    }
}

/// Reads the name of the next entry, or `None` for a merge key.
struct NewName<'a, V>(&'a BTreeMap<String, V>);

impl<'de, V: Entry> DeserializeSeed<'de> for NewName<'_, V> {
    type Value = Option<String>;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<String>, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<V: Entry> Visitor<'_> for NewName<'_, V> {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Name::EXPECTED)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Option<String>, E> {
        if text == "<<" {
            return Ok(None);
        }
        let name = Name::read(text).map_err(E::custom)?;
        let what = V::WHAT;
        if self.0.contains_key(&name) {
            return Err(E::custom(format!(
                "there are two {what}s with the name {name}: remove or rename one"
            )));
        }
        if self.0.len() == V::MOST {
            return Err(E::custom(format!("a cluster can have at most {} {what}s", V::MOST)));
        }
        Ok(Some(name))
    }
}

/// The value of a merge key: an entry, or a list of entries in which the first takes precedence.
pub(super) struct Bases<K>(K);

impl<K: Kind> Kind for Bases<K> {
    type Value = Vec<K::Value>;
    const EXPECTED: &'static str = "another entry, such as *render";

    fn of_list<'de, A: SeqAccess<'de>>(mut list: A) -> Result<Vec<K::Value>, A::Error> {
        let mut all = Vec::new();
        while let Some(Parsed::<K>(base)) = list.next_element()? {
            all.push(base);
        }
        Ok(all)
    }

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Vec<K::Value>, A::Error> {
        Ok(vec![K::of_keys(keys)?])
    }
}

/// Reads the keys of an entry, and copies missing ones from its bases.
macro_rules! read_keys {
    ($Keys:ident of $Entry:ident: $($key:ident),+) => {
        impl Kind for $Keys {
            type Value = Self;
            const EXPECTED: &'static str = $Entry::EXPECTED;

            fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
                let mut entry = Self::deserialize(MapAccessDeserializer::new(keys))?;
                for base in std::mem::take(&mut entry.bases) {
                    // The pattern names every key, so that the compiler catches a forgotten one.
                    let Self { bases: _, $($key),+ } = base;
                    $(entry.$key = entry.$key.take().or($key);)+
                }
                Ok(entry)
            }
        }
    };
}

read_keys!(HostKeys of Host: address, srv, key, direct_ports, tags);
read_keys!(GuestKeys of Guest: key, pools, hits, operator);

/// The keys of a host.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HostKeys {
    address: Option<Parsed<Address>>,
    srv: Option<Parsed<SrvName>>,
    key: Option<Parsed<Vec<PublicKey>>>,
    direct_ports: Option<Parsed<std::ops::RangeInclusive<u16>>>,
    tags: Option<Vec<Parsed<Name>>>,
    #[serde(rename = "<<", default, deserialize_with = "value::<Bases<HostKeys>, _>")]
    bases: Vec<Self>,
}

impl Kind for Host {
    type Value = Self;
    const EXPECTED: &'static str =
        "an address with a port, such as 10.0.0.1:7420, or keys: address, srv, key, direct_ports, tags";

    fn parse(text: &str) -> Result<Self, String> {
        let address = Some(Address::parse(text)?);
        Ok(Self {
            address,
            ..Self::default()
        })
    }

    fn of_nothing() -> Option<Self> {
        Some(Self::default())
    }

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
        let keys = HostKeys::of_keys(keys)?;
        let host = Self {
            address: optional(keys.address),
            srv: optional(keys.srv),
            keys: optional(keys.key).unwrap_or_default(),
            direct_ports: optional(keys.direct_ports),
            tags: names(keys.tags),
        };
        if host.address.is_some() && host.srv.is_some() {
            return Err(A::Error::custom(
                "srv finds the addresses of all hosts of this entry: remove \"address\"",
            ));
        }
        if let (Some(address), Some(ports)) = (&host.address, &host.direct_ports)
            && ports.contains(&address.port())
        {
            return Err(A::Error::custom(format!(
                "direct_ports {}-{} contain {}, the port of the address: choose other ports, because the broker listens on this one",
                ports.start(),
                ports.end(),
                address.port()
            )));
        }
        Ok(host)
    }
}

impl Entry for Host {
    const WHAT: &'static str = "host";
    const MOST: usize = HOSTS_MAX;
    const ALL: &'static str = "hosts by name, such as alpha: 10.0.0.1:7420";
}

/// The keys of a guest.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GuestKeys {
    key: Option<Parsed<Vec<PublicKey>>>,
    pools: Option<Vec<Parsed<Name>>>,
    hits: Option<Parsed<Count<1, HITS_MAX>>>,
    operator: Option<Parsed<bool>>,
    #[serde(rename = "<<", default, deserialize_with = "value::<Bases<GuestKeys>, _>")]
    bases: Vec<Self>,
}

impl Kind for Guest {
    type Value = Self;
    const EXPECTED: &'static str = "keys: key, and pools or operator";

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
        let keys = GuestKeys::of_keys(keys)?;
        let guest = Self {
            keys: optional(keys.key).unwrap_or_default(),
            pools: names(keys.pools),
            hits: optional(keys.hits),
            operator: optional(keys.operator).unwrap_or_default(),
        };
        if guest.operator && guest.keys.is_empty() {
            return Err(A::Error::custom(
                "an operator needs a key, because zhit's commands do not use certificates: run zhit keygen on the operator's \
                 machine, and write its output here, as key: zhit1…",
            ));
        }
        let has_limits = !guest.pools.is_empty() || guest.hits.is_some();
        if guest.operator && has_limits {
            return Err(A::Error::custom(
                "an operator may use all pools: remove \"pools\" and \"hits\", or \"operator\"",
            ));
        }
        if !guest.operator && guest.pools.is_empty() {
            return Err(A::Error::custom(
                "this guest has no permissions yet: add the pools that it may use, such as pools: [render], or operator: true",
            ));
        }
        Ok(guest)
    }
}

impl Entry for Guest {
    const WHAT: &'static str = "guest";
    const MOST: usize = GUESTS_MAX;
    const ALL: &'static str = "guests by name, such as web: {key: zhit1…, pools: [render]}";
}

pub(super) fn optional<K: Kind>(value: Option<Parsed<K>>) -> Option<K::Value> {
    value.map(|value| value.0)
}

pub(super) fn names(all: Option<Vec<Parsed<Name>>>) -> Vec<String> {
    all.into_iter().flatten().map(|name| name.0).collect()
}

/// A key, or two while it is being replaced.
impl Kind for Vec<PublicKey> {
    type Value = Self;
    const EXPECTED: &'static str = "a public key, or [NEW, OLD] while you replace it";

    fn read(text: &str) -> Result<Self, String> {
        PublicKey::read(text).map(|key| vec![key])
    }

    fn of_list<'de, A: SeqAccess<'de>>(mut list: A) -> Result<Self, A::Error> {
        let mut keys = Self::new();
        while let Some(Parsed::<PublicKey>(key)) = list.next_element()? {
            keys.push(key);
        }
        match keys.len() {
            0 => Err("there is no key in this list: add the key from zhit keygen"),
            1..=KEYS_MAX => Ok(keys),
            _ => Err("there are more than two keys: keep the new one and the old one"),
        }
        .map_err(A::Error::custom)
    }
}
