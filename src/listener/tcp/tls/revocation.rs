//! Decides which certificates the lists in `--tls-clients` revoke.
//!
//! The operator's file is trusted, so a list's algorithm, distribution point and dates don't matter. It only ever
//! keeps certificates out, and a CA needs none.

use super::x509::{Algorithms, Certificate, Key, RevocationList};

/// A certificate of a chain, as a list would name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Issued {
    pub(super) issuer: Vec<u8>,
    pub(super) serial: Vec<u8>,
    /// `None` unless the certificate's signature has been checked with this key.
    pub(super) issuer_key: Option<Key>,
}

#[derive(Debug)]
pub(super) struct Revocations {
    pub(super) lists: Vec<RevocationList>,
    pub(super) algorithms: Algorithms,
}

impl Revocations {
    /// Whether a list names any certificate of this chain.
    pub(super) fn include_any(&self, chain: &[Issued]) -> bool {
        chain
            .iter()
            .any(|one| self.lists.iter().any(|list| self.names(list, one)))
    }

    /// The signature says more than the name: while a CA is being replaced, two of them often have the same name and
    /// use the same serial numbers, and a renewed one may encode its name differently.
    fn names(&self, list: &RevocationList, certificate: &Issued) -> bool {
        let is_by_issuer = || list.signed.is_by(certificate.issuer_key.as_ref()?, self.algorithms);
        list.serials.contains(&certificate.serial) && is_by_issuer().unwrap_or(list.issuer == certificate.issuer)
    }

    /// Whether a list bears the name of one of the file's CAs, but provably none of them has signed it. It would be
    /// ignored as a namesake's, although it may be damaged.
    pub(super) fn is_orphan(&self, list: &RevocationList, authorities: &[Certificate]) -> bool {
        let mut named = authorities.iter().filter(|one| one.subject == list.issuer).peekable();
        // A root's key may have a type or size with which no signature can be checked, not even its own.
        let is_usable =
            |one: &Certificate| one.issuer != one.subject || one.signed.is_by(&one.key, self.algorithms) != Some(false);
        named.peek().is_some()
            && named.all(|one| list.signed.is_by(&one.key, self.algorithms) == Some(false) && is_usable(one))
    }

    /// For each of the file's CAs: its certificate and those above it in the file, without a self-signed one. A CA
    /// depends on these, although it is a trust anchor itself.
    pub(super) fn chains_of(&self, authorities: &[Certificate]) -> Vec<Vec<Issued>> {
        let origins: Vec<_> = authorities.iter().map(|one| self.origin(one, authorities)).collect();
        let is_valid = |at: &&usize| {
            let origin = origins[**at].as_ref();
            origin.is_none_or(|(issued, _)| !self.include_any(std::slice::from_ref(issued)))
        };
        let chain_from = |start: usize| {
            let mut chain = Vec::new();
            let mut next = Some(start);
            while let Some((issued, parents)) = next.and_then(|at| origins[at].as_ref())
                && !chain.contains(issued)
            {
                chain.push(issued.clone());
                // A CA has several certificates if it was renewed or cross-signed, and one is enough.
                next = parents.iter().find(is_valid).or(parents.first()).copied();
            }
            chain
        };
        (0..authorities.len()).map(chain_from).collect()
    }

    /// How a CA was issued, and the positions of its issuer's certificates. `None` if it is self-signed.
    fn origin(&self, own: &Certificate, authorities: &[Certificate]) -> Option<(Issued, Vec<usize>)> {
        let is_by = |issuer: &Certificate| own.signed.is_by(&issuer.key, self.algorithms);
        let has_own_name = own.issuer == own.subject;
        if has_own_name && is_by(own) != Some(false) {
            return None;
        }
        let named = (0..authorities.len()).filter(|&at| authorities[at].subject == own.issuer);
        let (proven, others): (Vec<_>, Vec<_>) = named.partition(|&at| is_by(&authorities[at]) == Some(true));
        let issued = Issued {
            issuer: own.issuer.clone(),
            serial: own.serial.clone(),
            issuer_key: proven.first().map(|&at| authorities[at].key.clone()),
        };
        match (proven.is_empty(), has_own_name) {
            (true, true) => None,
            (true, false) => Some((issued, others)),
            (false, _) => Some((issued, proven)),
        }
    }
}
