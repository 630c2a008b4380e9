//! The totals of a worker by the methods of its server.

use minicbor::{Decode, Encode};

use super::fields;
use super::limits::{METHOD_BYTES_MAX, METHODS_COUNTED_MAX};

/// The name under which all further methods count. No method can have it.
const OTHER_METHODS: &str = "(other)";

/// The calls of one method that have ended.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct MethodWork {
    /// The name that the server has given to it.
    #[cbor(n(0), decode_with = "fields::text::<METHOD_BYTES_MAX, _>")]
    pub name: String,
    /// Number of calls.
    #[n(1)]
    pub calls: u64,
    /// The time that they took together, in microseconds.
    #[n(2)]
    pub micros: u64,
    /// Number of calls that have raised an error.
    #[n(3)]
    pub raised: u64,
    /// Number of calls that have passed their deadline.
    #[n(4)]
    pub deadlines: u64,
    /// Number of calls during which the server has ended, or has closed the connection.
    #[n(5)]
    pub crashes: u64,
}

impl MethodWork {
    /// Adds these calls to totals that are sorted by their names.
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
