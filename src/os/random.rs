//! Random bytes from the kernel.

use std::cell::RefCell;

use zhit_core::protocol::HitKey;

/// A new key for a Hit, which other users cannot guess.
pub fn random_key() -> Result<HitKey, String> {
    /// How many keys one system call fetches.
    const KEYS: usize = 16;
    thread_local!(static UNUSED: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) });
    UNUSED.with_borrow_mut(|unused| {
        if let Some(key) = unused.pop() {
            return Ok(HitKey::from_bytes(key));
        }
        let mut keys = [[0; 16]; KEYS];
        fill(keys.as_flattened_mut())?;
        let [key, others @ ..] = keys;
        unused.extend(others);
        Ok(HitKey::from_bytes(key))
    })
}

/// Like [`random_key`], but drawn only now, for a Hit whose caller receives the key. A process that is restored from a
/// snapshot would repeat the keys that it had fetched ahead, and an old caller's key would open a new caller's session.
pub fn fresh_key() -> Result<HitKey, String> {
    let mut key = [0; 16];
    fill(&mut key)?;
    Ok(HitKey::from_bytes(key))
}

fn fill(bytes: &mut [u8]) -> Result<(), String> {
    getrandom::fill(bytes).map_err(|error| format!("cannot get random bytes: {error}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_key_comes_twice() {
        let keys: BTreeSet<_> = (0..100).map(|_| random_key().unwrap().number()).collect();
        assert_eq!(keys.len(), 100);
    }
}
