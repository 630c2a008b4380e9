//! Seeded random numbers (splitmix64). A seed produces the same sequence on every machine and in every release.
//!
//! This crate is built without optimisation, so the functions are `#[inline]` to have them compiled as part of the
//! optimised simulators.

use std::ops::Range;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct Rng(u64);

/// Scrambles the bits of `value`. This is the last step of splitmix64.
#[inline]
pub const fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Rng {
    #[inline]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a generator seeded with these numbers. Different numbers give independent generators.
    #[inline]
    pub fn of(numbers: [u64; 3]) -> Self {
        Self(numbers.into_iter().fold(0, |all, number| mix(all ^ number)))
    }

    #[inline]
    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    /// Returns a number within the range. The range must not be empty.
    #[inline]
    pub fn within(&mut self, range: Range<u64>) -> u64 {
        range.start + self.next() % (range.end - range.start)
    }

    /// Returns true with this probability, in percent.
    #[inline]
    pub fn chance(&mut self, percent: f64) -> bool {
        ((self.next() >> 11) as f64) < percent / 100.0 * ((1_u64 << 53) as f64)
    }

    #[inline]
    pub fn micros(&mut self, range: Range<u64>) -> Duration {
        Duration::from_micros(self.within(range))
    }

    #[inline]
    pub fn millis(&mut self, range: Range<u64>) -> Duration {
        self.micros(range.start * 1000..range.end * 1000)
    }

    /// Picks a random item, with a probability proportional to its weight.
    #[inline]
    pub fn pick<T: Copy>(&mut self, items: &[(u64, T)]) -> T {
        let total = items.iter().map(|(weight, _)| weight).sum();
        let mut at = self.within(0..total);
        for (weight, item) in items {
            if at < *weight {
                return *item;
            }
            at -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }
}
