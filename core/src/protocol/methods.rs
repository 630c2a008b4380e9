//! A worker's totals for each of its server's methods.

use minicbor::{Decode, Encode};

use super::fields;
use super::limits::{METHOD_BYTES_MAX, METHODS_COUNTED_MAX};

/// The name under which methods beyond the limit are counted. No real method can have it.
pub const OTHER_METHODS: &str = "(other)";

/// Totals for the finished calls to one method.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct MethodWork {
    /// The method's name, as given by the server.
    #[cbor(n(0), decode_with = "fields::text::<METHOD_BYTES_MAX, _>")]
    pub name: String,
    /// Number of calls.
    #[n(1)]
    pub calls: u64,
    /// The total duration of the calls, in microseconds.
    #[n(2)]
    pub micros: u64,
    /// The number of calls that raised an error.
    #[n(3)]
    pub raised: u64,
    /// The number of calls that missed their deadline.
    #[n(4)]
    pub deadlines: u64,
    /// The number of calls during which the server exited or closed the connection.
    #[n(5)]
    pub crashes: u64,
}

impl MethodWork {
    /// Adds these calls to `all`, which is sorted by name.
    pub fn add_to(mut self, all: &mut Vec<Self>) {
        let find = |name: &str| all.binary_search_by(|known| known.name.as_str().cmp(name));
        if all.len() + 1 >= METHODS_COUNTED_MAX && find(&self.name).is_err() {
            OTHER_METHODS.clone_into(&mut self.name);
        }
        match find(&self.name) {
            Err(place) => all.insert(place, self),
            Ok(place) => {
                let Some(known) = all.get_mut(place) else { return };
                known.calls = known.calls.saturating_add(self.calls);
                known.micros = known.micros.saturating_add(self.micros);
                known.raised = known.raised.saturating_add(self.raised);
                known.deadlines += self.deadlines;
                known.crashes += self.crashes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_beyond_the_limit_count_together() {
        let mut all = Vec::new();
        for number in (0..1000).chain(0..1000) {
            let call = MethodWork {
                name: format!("m{number}"),
                calls: 1,
                ..MethodWork::default()
            };
            call.add_to(&mut all);
        }
        assert_eq!(all.len(), METHODS_COUNTED_MAX);
        assert_eq!((&*all[0].name, all[0].calls), (OTHER_METHODS, 2 * 801));
        assert!(all[1..].iter().all(|method| method.calls == 2));
    }
}
