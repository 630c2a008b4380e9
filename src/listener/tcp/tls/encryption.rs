//! One encrypted connection.

use std::sync::Arc;

use bytes::Bytes;
use rustls::pki_types::UnixTime;
use rustls::{Error, ServerConfig, ServerConnection};

use super::authorities::{Authorities, Verified};
use crate::listener::guest::{GuestList, Identity};

#[derive(Debug)]
pub(in crate::listener::tcp) struct Encryption {
    connection: ServerConnection,
    /// Whether the client has sent `close_notify`.
    has_ended: bool,
    /// The [version of the files](super::Certificates::version) when the handshake began.
    pub(super) version: u64,
    /// The client's identity when its latest Hit began, or `None` before the first.
    identity: Option<Arc<Identity>>,
    /// The second in which the client's certificate was last verified, and the result. Verifying the signatures is the
    /// costliest step of a short Hit, and within one second, which is a certificate's unit of time, the result is the
    /// same.
    verified: Option<(UnixTime, Verified)>,
}

impl Encryption {
    /// Begins the handshake.
    pub(super) fn new(config: Arc<ServerConfig>, version: u64) -> Result<Self, Error> {
        let mut connection = ServerConnection::new(config)?;
        // No limit is needed, because the bridge already limits how much it reads from the server.
        connection.set_buffer_limit(None);
        Ok(Self {
            connection,
            has_ended: false,
            version,
            identity: None,
            verified: None,
        })
    }

    /// Processes incoming TLS data, and returns the plaintext.
    pub(in crate::listener::tcp) fn decrypt(&mut self, mut arrived: &[u8]) -> Result<Bytes, Error> {
        let mut plain = Vec::new();
        while !arrived.is_empty() {
            match self.connection.read_tls(&mut arrived) {
                // Nothing may follow the client's last record.
                Ok(0) => break,
                Ok(_) => {}
                // The buffer filled up without containing a complete record.
                Err(_) => return Err(Error::General("the client sent something other than TLS".to_owned())),
            }
            let state = self.connection.process_new_packets()?;
            self.has_ended = state.peer_has_closed();
            let count = state.plaintext_bytes_to_read();
            let start = plain.len();
            plain.resize(start + count, 0);
            // This cannot fail, because `count` bytes are available.
            let _ = std::io::Read::read_exact(&mut self.connection.reader(), &mut plain[start..]);
        }
        Ok(plain.into())
    }

    /// Encrypts bytes for the client, and includes any pending TLS messages.
    pub(in crate::listener::tcp) fn encrypt(&mut self, plain: &[u8]) -> Bytes {
        // Writing into memory does not fail.
        let _ = std::io::Write::write_all(&mut self.connection.writer(), plain);
        let mut sent = Vec::new();
        while self.connection.wants_write() && self.connection.write_tls(&mut sent).is_ok() {}
        sent.into()
    }

    /// Returns the last bytes for the client, which tell it that the stream is complete rather than truncated.
    pub(in crate::listener::tcp) fn finish(&mut self) -> Bytes {
        self.connection.send_close_notify();
        self.encrypt(&[])
    }

    /// Whether the client closed its stream cleanly. An EOF without this means truncation, perhaps by an attacker.
    pub(in crate::listener::tcp) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(in crate::listener::tcp) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// Identifies the client of a new Hit by the names in its certificate. Every call needs the same `authorities`.
    pub(super) fn identify(&mut self, authorities: &Authorities, guests: &GuestList) -> Result<Arc<Identity>, String> {
        let sent = self.connection.peer_certificates().unwrap_or_default();
        let second = UnixTime::now();
        let verified = match self.verified.take() {
            Some((at, verified)) if at == second => verified,
            _ => authorities.verify(sent, second)?,
        };
        let identity = Arc::new(guests.identify(verified.names.clone())?);
        self.verified = Some((second, verified));
        self.identity = Some(Arc::clone(&identity));
        Ok(identity)
    }

    /// The client's identity when its latest Hit began.
    pub(in crate::listener::tcp) fn identity(&self) -> Option<&Identity> {
        self.identity.as_deref()
    }

    /// Whether a list has revoked the client's certificate since it was identified. If its CA has another certificate
    /// that is still valid, it could simply connect again, so it stays.
    pub(super) fn is_revoked_by(&self, authorities: &Authorities) -> bool {
        let sent = self.connection.peer_certificates().unwrap_or_default();
        let verified = self.verified.as_ref();
        verified.is_some_and(|(at, verified)| authorities.revoke(verified) && authorities.verify(sent, *at).is_err())
    }
}
