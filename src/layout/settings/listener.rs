//! The settings of a listener: the keys under a pool's `listen`, and the flags of `zhit listen` and `zhit serve`.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::time::Duration;

use zhit_core::protocol::limits::TTL;
use zhit_core::text::Choice as _;

use super::Settings;
use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{SettingKind, switch, value};
use crate::layout::kind::Kind;
use crate::layout::{
    AnyFraming, AtLeastOne, Difference, ListenAddress, Mode, Name, OneOf, Period, ServerAddress, Span, SpanOrZero,
};

/// The settings of a listener. `listen.rs` has the rules for combining them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listen {
    /// Path of the socket, or the address of a TCP port.
    pub address: Option<ServerAddress>,
    /// Permissions of the socket's file.
    pub mode: Option<u32>,
    /// Group of the socket's file.
    pub group: Option<String>,
    /// The listener's certificate. The three [TLS files](Self::tls) are set together.
    pub tls_cert: Option<PathBuf>,
    /// The key of that certificate.
    pub tls_key: Option<PathBuf>,
    /// The CA of the clients.
    pub tls_clients: Option<PathBuf>,
    /// Whether a TCP port may do without TLS.
    pub insecure: bool,
    /// The [socket's protocol](Self::socket_framing).
    pub framing: Option<AnyFraming>,
    /// How long a caller waits for a slot.
    pub wait: Option<Duration>,
    /// Deadline of each request.
    pub timeout: Option<Duration>,
    /// How long a Hit outlives a silent listener.
    pub ttl: Option<Duration>,
    /// End a Hit after this long without a request.
    pub idle: Option<Duration>,
    /// The maximum number of concurrent Hits.
    pub limit: Option<u32>,
    /// The maximum number of callers that wait for each pool, beyond one for each unleased slot.
    pub max_waiting: Option<u32>,
    /// Whether a client gets its slot before it sends a byte.
    pub server_speaks_first: bool,
}

const GROUP: Group = Group {
    heading: None,
    roles: &[Role::Listen],
    key: Key::Listen,
    belongs_to_handler: false,
};

/// Each command has its own flag for the address and the framing, and the flags for Hits are those of `zhit client`.
const KEY_ONLY: Group = Group { roles: &[], ..GROUP };

const TCP: Group = Group {
    heading: Some("With HOST:PORT"),
    ..GROUP
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        KEY_ONLY.setting("address", Change::Restart, value::<ListenAddress>("PATH", |all| &mut all.listen.address)),
        GROUP
            .setting("mode", Change::Restart, value::<Mode>("MODE", |all| &mut all.listen.mode))
            .shown_default(Mode::describe(&Listen::MODE))
            .listing(Listing::Short)
            .help("Permissions of the socket, as for chmod [default: 600]"),
        GROUP
            .setting("group", Change::Restart, value::<GroupName>("NAME", |all| &mut all.listen.group))
            .listing(Listing::Short)
            .help("Group of the socket; --mode 660 lets its members in"),
        TCP.setting("tls_cert", Change::Restart, value::<PathBuf>("FILE", |all| &mut all.listen.tls_cert))
            .requires(&["tls_key", "tls_clients"])
            .help("The listener's certificate, in PEM format")
            .details(
                "TCP clients then need TLS and a certificate. Also set --tls-key and --tls-clients. If a file changes, zhit reads it again.",
            ),
        TCP.setting("tls_key", Change::Restart, value::<PathBuf>("FILE", |all| &mut all.listen.tls_key))
            .requires(&["tls_cert"])
            .help("The certificate's private key"),
        TCP.setting("tls_clients", Change::Restart, value::<PathBuf>("FILE", |all| &mut all.listen.tls_clients))
            .requires(&["tls_cert"])
            .help("The CA that signs client certificates, and any revocation lists")
            .details("With a layout, the name in a certificate must match an entry under `access`."),
        TCP.setting("insecure", Change::Restart, switch(|all| &mut all.listen.insecure))
            .conflicts_with("tls_cert")
            .help("Listen on TCP without TLS")
            .details(
                "Anyone who can connect can send requests and read replies. On 127.0.0.1, that is every user of this machine. Protect the \
                 port with a VPN or a firewall.",
            ),
        KEY_ONLY
            .setting("framing", Change::Restart, value::<OneOf<AnyFraming>>("HOW", |all| &mut all.listen.framing))
            .shown_default("zhit".to_owned()),
        KEY_ONLY.setting("wait", Change::Restart, value::<SpanOrZero>("TIME", |all| &mut all.listen.wait)),
        KEY_ONLY.setting("timeout", Change::Restart, value::<Span>("TIME", |all| &mut all.listen.timeout)),
        KEY_ONLY
            .setting("ttl", Change::Restart, value::<Period>("TIME", |all| &mut all.listen.ttl))
            .shown_default(Period::describe(&TTL)),
        GROUP
            .setting("idle", Change::Restart, value::<Span>("TIME", |all| &mut all.listen.idle))
            .help("End a Hit after this long without a request [default: never]"),
        GROUP
            .setting("limit", Change::Restart, value::<AtLeastOne>("N", |all| &mut all.listen.limit))
            .help("Maximum number of concurrent Hits; further clients wait [default: no limit]"),
        GROUP
            .setting("max_waiting", Change::Reload, value::<AtLeastOne>("N", |all| &mut all.listen.max_waiting))
            .listing(Listing::Short)
            .help("Refuse callers beyond the pool's slots plus N")
            .details(
                "They get \"busy\". N is at least 1, and there is no limit by default. It applies to each pool separately, and includes \
                 callers that --limit holds back.",
            ),
        GROUP
            .setting("server_speaks_first", Change::Restart, switch(|all| &mut all.listen.server_speaks_first))
            .help("With --framing raw: reserve a slot as soon as a client connects")
            .details("Use this if the server sends the first bytes, as many databases do."),
    ]
}

impl Listen {
    /// The form in which the declarations find these values.
    pub(in crate::layout) fn to_settings(&self) -> Settings {
        Settings {
            listen: self.clone(),
            ..Settings::default()
        }
    }

    /// The keys that differ in `next`, among those that take effect in this way. A default equals a missing key.
    pub fn differences(&self, next: &Self, change: Change) -> Vec<Difference> {
        let (now, next) = (self.to_settings(), next.to_settings());
        Setting::all()
            .filter(|setting| setting.key == Key::Listen && setting.change == change)
            .map(|setting| setting.difference(&now, &next))
            .filter(|difference| difference.now != difference.next)
            .collect()
    }
}

impl SettingKind for ListenAddress {
    fn describe(value: &ServerAddress) -> String {
        value.to_string()
    }
}

impl SettingKind for Mode {
    fn describe(value: &u32) -> String {
        format!("{value:03o}")
    }
}

impl SettingKind for OneOf<AnyFraming> {
    fn describe(value: &AnyFraming) -> String {
        value.name().to_owned()
    }
}

/// A group of users. A layout allows only a [`Name`], whereas the flag takes any text.
struct GroupName;

impl Kind for GroupName {
    type Value = String;
    const EXPECTED: &'static str = Name::EXPECTED;
    const IS_LITERAL: bool = true;

    fn parse(text: &str) -> Result<String, String> {
        Name::parse(text)
    }
}

impl SettingKind for GroupName {
    fn read_flag(text: &OsStr) -> Result<String, String> {
        Ok(text.to_string_lossy().into_owned())
    }

    fn describe(value: &String) -> String {
        value.clone()
    }
}
