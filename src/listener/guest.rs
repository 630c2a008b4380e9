//! A TCP client's identity, as given by its certificate, and its permissions.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use zhit_core::permissions::Principal;
use zhit_core::protocol::limits::ORIGIN_BYTES_MAX;

/// An entry under `access` in the layout, and the number of Hits that its clients have here.
#[derive(Debug)]
pub(super) struct KnownGuest {
    principal: Principal,
    hits: AtomicU32,
}

/// The identity and permissions of a client.
#[derive(Clone, Debug, Default)]
pub(super) struct Guest {
    /// Its name and address, such as `web1 at 10.0.0.5`. Empty for clients of a Unix socket.
    pub(super) origin: String,
    /// `None` if the client has the same permissions as the listener itself.
    known: Option<Arc<KnownGuest>>,
}

/// A guard that counts one Hit against a guest's limit until it is dropped.
#[derive(Debug)]
pub(super) struct HitCountGuard(Guest);

/// The text of code 7. It names the host, because a client picks one of several listeners at random.
pub(super) fn refusal(host: &str, why: &str) -> String {
    format!("cannot use the listener on {host}: {why}; nothing ran")
}

impl KnownGuest {
    pub(super) const fn new(principal: Principal) -> Self {
        Self {
            principal,
            hits: AtomicU32::new(0),
        }
    }

    /// Whether it has this name and these permissions.
    pub(super) fn is(&self, principal: &Principal) -> bool {
        self.principal == *principal
    }

    pub(super) fn name(&self) -> &str {
        &self.principal.name
    }
}

impl Guest {
    /// A TCP client. `name` comes from its certificate and may be empty. It is truncated so that the origin fits into
    /// messages.
    pub(super) fn new(name: &str, address: IpAddr, known: Option<Arc<KnownGuest>>) -> Self {
        let at = format!(" at {address}");
        let room = ORIGIN_BYTES_MAX - at.len();
        let origin = match name.len() {
            0 => address.to_string(),
            bytes if bytes <= room => format!("{name}{at}"),
            _ => format!("{}...{at}", &name[..name.floor_char_boundary(room - "...".len())]),
        };
        Self { origin, known }
    }

    /// Whether the client connected over TCP.
    pub(super) const fn is_remote(&self) -> bool {
        !self.origin.is_empty()
    }

    /// Whether the guest has reached its limit on Hits, in which case its new clients must wait.
    pub(super) fn is_full(&self) -> bool {
        self.known.as_ref().is_some_and(|known| {
            let most = known.principal.hits_max;
            most.is_some_and(|most| known.hits.load(Ordering::Relaxed) >= most)
        })
    }

    /// Checks that the guest may use a pool.
    ///
    /// # Errors
    /// A message that names the pools it may use.
    pub(super) fn may_use(&self, pool: &str) -> Result<(), String> {
        let Some(known) = self.known.as_ref().filter(|known| !known.principal.may_use(pool)) else {
            return Ok(());
        };
        let Principal { name, pools, .. } = &known.principal;
        Err(format!(
            "{name} may not use pool {pool}; its pools in the layout, under access: {}",
            pools.join(", ")
        ))
    }

    /// Skips counting for a client whose next Hit has already been counted.
    pub(super) fn stop_counting(&mut self) {
        self.known = None;
    }

    /// Counts a new Hit.
    pub(super) fn count(self) -> HitCountGuard {
        if let Some(known) = &self.known {
            known.hits.fetch_add(1, Ordering::Relaxed);
        }
        HitCountGuard(self)
    }
}

impl HitCountGuard {
    /// Whether this Hit counts against the same layout entry as `guest`.
    pub(super) fn is_of(&self, guest: &Guest) -> bool {
        let mut both = self.0.known.iter().zip(&guest.known);
        both.any(|(one, other)| Arc::ptr_eq(one, other))
    }

    /// Transfers the count to the returned value. Returns `None` if the guest has no limit.
    pub(super) fn take(&mut self) -> Option<Self> {
        let known = self.0.known.take_if(|known| known.principal.hits_max.is_some())?;
        let origin = self.0.origin.clone();
        let known = Some(known);
        Some(Self(Guest { origin, known }))
    }
}

impl Drop for HitCountGuard {
    fn drop(&mut self) {
        if let Some(known) = &self.0.known {
            known.hits.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::permissions::AccessRole;

    use super::*;

    fn guest(hits_max: Option<u32>) -> Guest {
        let principal = Principal {
            name: "web1".to_owned(),
            role: AccessRole::Client,
            is_shared: false,
            pools: vec!["lib".to_owned(), "pdf".to_owned()],
            hits_max,
        };
        Guest::new("web1", [10, 0, 0, 5].into(), Some(Arc::new(KnownGuest::new(principal))))
    }

    #[test]
    fn a_guest_has_as_many_hits_as_the_layout_allows() {
        let guest = guest(Some(2));
        let first = guest.clone().count();
        assert!(!guest.is_full());
        let second = guest.clone().count();
        assert!(guest.is_full());
        drop(first);
        assert!(!guest.is_full());
        drop(second);
        assert!(!Guest::default().is_full());
    }

    #[test]
    fn an_origin_ends_with_the_address_however_long_the_name_is() {
        let origin = |name: &str| Guest::new(name, [10, 0, 0, 5].into(), None).origin;
        assert_eq!([origin(""), origin("web1")], ["10.0.0.5", "web1 at 10.0.0.5"]);
        let long = origin(&"w".repeat(300));
        assert!(
            long.len() == ORIGIN_BYTES_MAX && long.ends_with("w... at 10.0.0.5"),
            "{long}"
        );
    }

    #[test]
    fn a_refusal_names_the_pools_that_the_guest_has() {
        let guest = guest(None);
        assert_eq!(guest.may_use("pdf"), Ok(()));
        assert_eq!(Guest::default().may_use("default"), Ok(()));
        let why = guest.may_use("default").unwrap_err();
        assert!(
            why.contains("web1") && why.contains("pool default") && why.contains("lib, pdf"),
            "{why}"
        );
    }
}
