//! Everything that zhit knows about one setting of a pool.

use std::ffi::OsStr;

use super::Settings;
use super::field::{Field, Shape, Syntax};
use crate::layout::Difference;

/// A command that can have a setting's flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// `zhit worker`.
    Worker,
    /// `zhit serve`.
    Serve,
    /// `zhit client --local`.
    Local,
    /// `zhit listen`, and the listener of `zhit serve`.
    Listen,
}

/// Where a setting's key appears in a layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// Among the keys of the pool.
    Pool,
    /// Beside `server` in the handler. The setting works only for a server that zhit starts, and its field must be in
    /// `ServerSettings`.
    Server,
    /// In both places; the handler's key wins. The field must be in `ServerSettings`.
    PoolOrServer,
    /// Under the pool's `listen`. The field must be in `Listen`.
    Listen,
    /// There is only a flag.
    Nowhere,
}

/// How a change to a key takes effect in a running worker or listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A reload applies it to new Hits.
    Reload,
    /// The process reads it only when it starts.
    Restart,
}

/// Which help outputs list a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// `-h` and `--help`.
    Short,
    /// `--help`, and the `-h` of `zhit serve`. Most workers run plain programs, which don't need these flags.
    ShortForServe,
    /// Only `--help`.
    Long,
    /// Neither.
    Hidden,
}

/// The defaults for the settings in one file.
pub(super) struct Group {
    pub(super) heading: Option<&'static str>,
    pub(super) roles: &'static [Role],
    pub(super) key: Key,
    pub(super) belongs_to_handler: bool,
}

impl Group {
    /// Declares a setting. `name` is the layout key, and the flag is the same name with hyphens instead of underscores.
    pub(super) fn setting(&self, name: &'static str, change: Change, field: Box<dyn Field>) -> Setting {
        Setting {
            name,
            field,
            change,
            key: self.key,
            belongs_to_handler: self.belongs_to_handler,
            default: None,
            flag: Flag {
                long: name.replace('_', "-"),
                roles: self.roles,
                heading: self.heading,
                listing: Listing::Long,
                help: "",
                details: None,
                conflicts_with: None,
                requires: &[],
                negation: None,
            },
        }
    }
}

/// The declaration of a setting.
pub struct Setting {
    /// Its key, and the id of its flag.
    pub name: &'static str,
    /// Whether a change needs a reload or a restart.
    pub change: Change,
    /// Where its key appears in a layout.
    pub key: Key,
    /// Whether the setting describes the pool's own handler. A worker that runs a different program does not inherit
    /// such a key.
    pub belongs_to_handler: bool,
    /// Its flag.
    pub flag: Flag,
    pub(super) field: Box<dyn Field>,
    /// The text shown for this setting in a list of changes when it is unset.
    default: Option<String>,
}

/// The flag of a setting.
pub struct Flag {
    /// Its name, without the leading hyphens.
    pub long: String,
    /// The commands that have it.
    pub roles: &'static [Role],
    /// Its section in the help.
    pub heading: Option<&'static str>,
    /// Which help outputs list the flag.
    pub listing: Listing,
    /// The first line of its help.
    pub help: &'static str,
    /// The remaining paragraphs of its `--help` text.
    pub details: Option<&'static str>,
    /// The id of a flag that conflicts with this one.
    pub conflicts_with: Option<&'static str>,
    /// The ids of the flags that this one requires.
    pub requires: &'static [&'static str],
    /// The name and the help of the flag that turns this switch off.
    pub negation: Option<(&'static str, &'static str)>,
}

// The optional parts of a declaration.
impl Setting {
    pub(super) fn help(mut self, help: &'static str) -> Self {
        self.flag.help = help;
        self
    }

    pub(super) fn details(mut self, details: &'static str) -> Self {
        self.flag.details = Some(details);
        self
    }

    pub(super) fn listing(mut self, listing: Listing) -> Self {
        self.flag.listing = listing;
        self
    }

    pub(super) fn heading(mut self, heading: Option<&'static str>) -> Self {
        self.flag.heading = heading;
        self
    }

    pub(super) fn roles(mut self, roles: &'static [Role]) -> Self {
        self.flag.roles = roles;
        self
    }

    pub(super) fn conflicts_with(mut self, id: &'static str) -> Self {
        self.flag.conflicts_with = Some(id);
        self
    }

    pub(super) fn requires(mut self, ids: &'static [&'static str]) -> Self {
        self.flag.requires = ids;
        self
    }

    pub(super) fn negation(mut self, long: &'static str, help: &'static str) -> Self {
        self.flag.negation = Some((long, help));
        self
    }

    pub(super) fn key(mut self, key: Key) -> Self {
        self.key = key;
        self
    }

    /// Workers of the pool inherit the key even if they name another program.
    pub(super) fn for_any_handler(mut self) -> Self {
        self.belongs_to_handler = false;
        self
    }

    /// Sets the value that applies when the setting is unset, so that writing the default explicitly does not require a
    /// restart.
    pub(super) fn shown_default(mut self, text: String) -> Self {
        self.default = Some(text);
        self
    }
}

impl Setting {
    /// Whether it is a switch, a value or a list.
    pub fn shape(&self) -> Shape {
        self.field.shape()
    }

    /// How its flag's value is written.
    pub fn syntax(&self) -> Syntax {
        self.field.syntax()
    }

    /// Stores one value of its flag.
    ///
    /// # Errors
    /// If the value is invalid.
    pub fn read_flag(&self, settings: &mut Settings, text: &OsStr) -> Result<(), String> {
        self.field.read_flag(settings, text)
    }

    /// The setting's value, in the form that the digest hashes.
    pub(in crate::layout) fn exact_value(&self, settings: &Settings) -> String {
        self.field.exact(settings)
    }

    /// Its two values, formatted for display.
    pub(super) fn difference(&self, now: &Settings, next: &Settings) -> Difference {
        Difference {
            name: self.name,
            now: self.describe(now),
            next: self.describe(next),
        }
    }

    fn describe(&self, settings: &Settings) -> String {
        let texts = self.field.describe(settings);
        if texts.is_empty() {
            return self.default.as_deref().unwrap_or("none").to_owned();
        }
        texts.join(", ")
    }
}
