//! A TCP client's identity, as given by its certificate, and its permissions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use zhit_core::permissions::Principal;
use zhit_core::protocol::limits::ORIGIN_BYTES_MAX;

use crate::sync;

/// An entry under `access` in the layout, and the number of Hits that its clients have here.
#[derive(Debug)]
struct KnownGuest {
    principal: Principal,
    hits: AtomicU32,
}

/// The guests of the layout, by name.
type Guests = BTreeMap<String, Arc<KnownGuest>>;

/// The current guests, which the listener's loop replaces and the TCP thread reads. `None` means that there is no
/// layout, so any certificate signed by the CA is admitted.
#[derive(Clone, Debug, Default)]
pub(super) struct GuestList(Arc<Mutex<Option<Arc<Guests>>>>);

/// The certificate behind one Hit. The listener's loop learns the Hit's pool, and the TCP thread holds its connection,
/// so they share this to decide whether the connection must close.
#[derive(Debug)]
pub(super) struct Identity {
    /// The guest's name, or without a layout, all names in the certificate.
    name: String,
    names: Vec<String>,
    /// The guest's entry when the Hit began, or `None` without a layout.
    known: Option<Arc<KnownGuest>>,
    guests: GuestList,
    /// Unset until the client has chosen its pool, or the slot of a resumed Hit has named it.
    pool: OnceLock<String>,
    /// Set if a list has revoked the certificate during this Hit.
    has_lost_certificate: AtomicBool,
}

/// The identity and permissions of a client.
#[derive(Clone, Debug, Default)]
pub(super) struct Guest {
    /// Its name and address, such as `web1 at 10.0.0.5`. Empty for clients of a Unix socket.
    pub(super) origin: String,
    /// `None` if the client has the same permissions as the listener itself.
    known: Option<Arc<KnownGuest>>,
    /// `None` without TLS.
    identity: Option<Arc<Identity>>,
}

/// A guard that counts one Hit against a guest's limit until it is dropped.
#[derive(Debug)]
pub(super) struct HitCountGuard(Guest);

/// The text of code 7. It names the host, because a client picks one of several listeners at random.
pub(super) fn refusal(host: &str, why: &str) -> String {
    format!("cannot use the listener on {host}: {why}; nothing ran")
}

impl GuestList {
    /// Replaces the guests. An unchanged guest keeps the count of its Hits.
    pub(super) fn set(&self, guests: Option<&[Principal]>) {
        let before = self.get().unwrap_or_default();
        let entry = |guest: &Principal| {
            let same = before.get(&guest.name).filter(|known| known.principal == *guest);
            let known = same.cloned().unwrap_or_else(|| {
                Arc::new(KnownGuest {
                    principal: guest.clone(),
                    hits: AtomicU32::new(0),
                })
            });
            (guest.name.clone(), known)
        };
        let guests = guests.map(|guests| Arc::new(guests.iter().map(entry).collect()));
        *sync::lock(&self.0) = guests;
    }

    fn get(&self) -> Option<Arc<Guests>> {
        sync::lock(&self.0).clone()
    }

    /// Finds the guest that a valid certificate with these `names` belongs to.
    ///
    /// # Errors
    /// Why the client is refused.
    pub(super) fn identify(&self, names: Vec<String>) -> Result<Identity, String> {
        let all = names.join(", ");
        let known = self.get().map(|guests| {
            let known = names.iter().find_map(|name| guests.get(name)).cloned();
            known.ok_or_else(|| {
                if names.is_empty() {
                    "your certificate has no DNS name (subjectAltName), which must be the name of an entry under access in the layout"
                        .to_owned()
                } else {
                    format!("your certificate is for {all}, and the layout has no such entry under access")
                }
            })
        });
        let known = known.transpose()?;
        Ok(Identity {
            name: known.as_ref().map_or(all, |known| known.principal.name.clone()),
            names,
            known,
            guests: self.clone(),
            pool: OnceLock::new(),
            has_lost_certificate: AtomicBool::new(false),
        })
    }
}

impl Identity {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn on_certificate_revoked(&self) {
        self.has_lost_certificate.store(true, Ordering::Release);
    }

    pub(super) fn has_lost_certificate(&self) -> bool {
        self.has_lost_certificate.load(Ordering::Acquire)
    }

    /// Whether the certificate no longer names a guest that may use the Hit's pool.
    pub(super) fn is_revoked(&self) -> bool {
        let has_pool = |guest: &Arc<KnownGuest>| self.pool.get().is_none_or(|pool| guest.principal.may_use(pool));
        let guests = self.guests.get();
        guests.is_some_and(|guests| !self.names.iter().filter_map(|name| guests.get(name)).any(has_pool))
    }
}

impl Guest {
    /// A TCP client. Its name is truncated so that the origin fits into messages.
    pub(super) fn new(address: IpAddr, identity: Option<Arc<Identity>>) -> Self {
        let name = identity.as_deref().map_or("", Identity::name);
        let at = format!(" at {address}");
        let room = ORIGIN_BYTES_MAX - at.len();
        let origin = match name.len() {
            0 => address.to_string(),
            bytes if bytes <= room => format!("{name}{at}"),
            _ => format!("{}...{at}", &name[..name.floor_char_boundary(room - "...".len())]),
        };
        Self {
            origin,
            known: identity.as_ref().and_then(|identity| identity.known.clone()),
            identity,
        }
    }

    pub(super) fn identity(&self) -> Option<Arc<Identity>> {
        self.identity.clone()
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

    /// Records the pool of the client's Hit. From now on, losing that pool closes the connection.
    ///
    /// # Errors
    /// Why the guest may not use the pool. It may have lost it since it connected.
    pub(super) fn choose_pool(&self, pool: &str) -> Result<(), String> {
        self.may_use(pool)?;
        let Some(identity) = &self.identity else { return Ok(()) };
        identity.pool.get_or_init(|| pool.to_owned());
        if identity.is_revoked() {
            let name = &identity.name;
            return Err(format!(
                "{name} may no longer use pool {pool}; check its entry under access in the layout"
            ));
        }
        Ok(())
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
    pub(super) const fn guest(&self) -> &Guest {
        &self.0
    }

    /// Whether this Hit counts against the same layout entry as `guest`.
    pub(super) fn is_of(&self, guest: &Guest) -> bool {
        let mut both = self.0.known.iter().zip(&guest.known);
        both.any(|(one, other)| Arc::ptr_eq(one, other))
    }

    /// Transfers the count to the returned value. Returns `None` if the guest has no limit.
    pub(super) fn take(&mut self) -> Option<Self> {
        let known = self.0.known.take_if(|known| known.principal.hits_max.is_some())?;
        Some(Self(Guest {
            known: Some(known),
            ..self.0.clone()
        }))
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

    fn web1(pools: &[&str], hits_max: Option<u32>) -> Principal {
        Principal {
            name: "web1".to_owned(),
            role: AccessRole::Client,
            is_shared: false,
            pools: pools.iter().map(|&pool| pool.to_owned()).collect(),
            hits_max,
        }
    }

    fn connect(guests: &GuestList, name: &str) -> Guest {
        let identity = guests.identify(vec![name.to_owned()]).unwrap();
        Guest::new([10, 0, 0, 5].into(), Some(Arc::new(identity)))
    }

    fn guest(hits_max: Option<u32>) -> Guest {
        let guests = GuestList::default();
        guests.set(Some(&[web1(&["lib", "pdf"], hits_max)]));
        connect(&guests, "web1")
    }

    #[test]
    fn only_the_loss_of_its_entry_or_its_pool_revokes_a_hit() {
        for (next, is_revoked) in [
            (vec![], true),
            (vec![web1(&["lib"], None)], true),
            (vec![web1(&["pdf"], None)], false),
            (vec![web1(&["lib", "pdf"], Some(1))], false),
        ] {
            let guests = GuestList::default();
            guests.set(Some(&[web1(&["lib", "pdf"], None)]));
            let [running, silent] = [(); 2].map(|()| connect(&guests, "web1"));
            running.choose_pool("pdf").unwrap();
            guests.set(Some(&next));
            assert_eq!(running.identity.unwrap().is_revoked(), is_revoked, "{next:?}");
            assert_eq!(silent.identity.as_ref().unwrap().is_revoked(), next.is_empty());
            assert_eq!(silent.choose_pool("pdf").is_err(), is_revoked, "{next:?}");
        }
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
        let origin = |name: &str| connect(&GuestList::default(), name).origin;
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
