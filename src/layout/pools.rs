//! Reads the pools of a layout. `settings/` declares the keys that are also flags.

use std::sync::LazyLock;

use serde::Deserialize;
use serde::de::{Error as _, MapAccess};

use super::entries::{Bases, Entry, names, optional};
use super::kind::{Kind, Parsed};
use super::scalars::{FrameBytes, Name, OneOf, Span};
use super::settings::{Key, KeyReader, SettingKeys, Settings, Source, key_names};
use super::{AnyFraming, Handler, Listen, POOLS_MAX, Pool};

pub(super) static KEYS: LazyLock<Vec<&str>> =
    LazyLock::new(|| key_names(&["handler", "framing", "tags", "limits", "listen", "<<"], Key::Pool));

/// The keys of a pool, as they are written.
#[derive(Default)]
struct PoolKeys {
    handler: Option<Handler>,
    framing: Option<AnyFraming>,
    tags: Option<Vec<Parsed<Name>>>,
    limits: Option<Limits>,
    listen: Option<Listen>,
    settings: SettingKeys,
}

/// Limits for each request of a pool.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "keys: timeout, frame_max")]
pub(super) struct Limits {
    timeout: Option<Parsed<Span>>,
    frame_max: Option<Parsed<FrameBytes>>,
}

impl Kind for PoolKeys {
    type Value = Self;
    const EXPECTED: &'static str = Pool::EXPECTED;

    fn of_keys<'de, A: MapAccess<'de>>(mut map: A) -> Result<Self, A::Error> {
        let mut keys = Self::default();
        let mut bases = Vec::new();
        let mut reader = KeyReader::new(&KEYS);
        while let Some(name) = reader.next(&mut map)? {
            match name {
                "handler" => keys.handler = optional::<Handler>(map.next_value()?),
                "framing" => keys.framing = optional::<OneOf<AnyFraming>>(map.next_value()?),
                "tags" => keys.tags = map.next_value()?,
                "limits" => keys.limits = map.next_value()?,
                "listen" => keys.listen = optional::<Listen>(map.next_value()?),
                "<<" => bases = map.next_value::<Parsed<Bases<Self>>>()?.0,
                setting => keys.settings.read(setting, &mut map)?,
            }
        }
        Ok(bases.into_iter().fold(keys, Self::inherit))
    }
}

impl PoolKeys {
    /// Takes the missing keys from `base`.
    fn inherit(mut self, base: Self) -> Self {
        self.settings.inherit(&base.settings);
        Self {
            handler: self.handler.or(base.handler),
            framing: self.framing.or(base.framing),
            tags: self.tags.or(base.tags),
            limits: self.limits.or(base.limits),
            listen: self.listen.or(base.listen),
            settings: self.settings,
        }
    }

    /// Checks that the keys are consistent with each other.
    fn into_pool(self, handler: Handler) -> Result<Pool, String> {
        // `sandbox: false` turns the sandbox off temporarily, so its other keys may stay.
        let names_sandbox = self.settings.has("sandbox");
        let program = &self.settings.values.program;
        let has_overruled_reuse = self.settings.has("reuse") && !program.reuses && program.reset.is_some();
        let mut settings = self.settings.values;
        settings.apply(&Settings {
            server: handler.server_settings(),
            ..Settings::default()
        });
        let limits = self.limits.unwrap_or_default();
        let marks = settings.program.marks()?;
        let mut handler = handler.framed(self.framing, marks, settings.program.warm, optional(limits.frame_max))?;
        handler.set_server_settings(settings.server)?;
        handler.set_lifecycle(&settings)?;
        handler.server_settings().slots(settings.worker.slots)?;
        settings.records.check(Source::Layout)?;
        settings.worker.check_broadcasts(&handler, Source::Layout)?;
        settings.worker.check_newline(&handler)?;
        if settings.has_sandbox {
            handler.check_sandbox()?;
        } else if !names_sandbox {
            settings.check_needs_no_sandbox(Source::Layout)?;
        }
        settings.normalize();
        let framing = match &handler {
            Handler::Server(server) => Some(server.framing),
            _ => None,
        };
        Ok(Pool {
            handler,
            settings,
            tags: names(self.tags),
            timeout: optional(limits.timeout),
            listen: self.listen.map(|listen| listen.of_server(framing)).transpose()?,
            has_overruled_reuse,
        })
    }
}

impl Kind for Pool {
    type Value = Self;
    const EXPECTED: &'static str = "keys, with at least handler: [PROGRAM]";

    fn of_keys<'de, A: MapAccess<'de>>(map: A) -> Result<Self, A::Error> {
        let mut keys = PoolKeys::of_keys(map)?;
        let handler = keys.handler.take().ok_or_else(|| A::Error::missing_field("handler"))?;
        keys.into_pool(handler).map_err(A::Error::custom)
    }
}

impl Entry for Pool {
    const WHAT: &'static str = "pool";
    const MOST: usize = POOLS_MAX;
    const ALL: &'static str = "pools by name, such as render: {handler: [sort]}";
}
