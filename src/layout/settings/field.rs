//! Connects a declaration to its field in [`Settings`], so that other code can handle all settings alike, whatever
//! their types.

use std::ffi::{OsStr, OsString};
use std::fmt::Debug;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::time::Duration;

use zhit_core::text::human::size;
use zhit_core::text::quoted;

use super::Settings;
use crate::layout::commands::ShellText;
use crate::layout::kind::{Kind, read_key};
use crate::layout::lifecycle::{ExitWait, HiddenText};
use crate::layout::marks::EndText;
use crate::layout::scalars::{Count, MemoryBytes, Time};
use crate::layout::size::PoolSize;

/// A flag without a value, and a key that is true or false.
pub(super) fn switch(place: fn(&mut Settings) -> &mut bool) -> Box<dyn Field> {
    TypedField::<bool, _>::boxed(Shape::Switch, place)
}

/// A switch that also has a flag to turn it off, because its default depends on other settings.
pub(super) fn negatable(place: fn(&mut Settings) -> &mut Option<bool>) -> Box<dyn Field> {
    TypedField::<bool, _>::boxed(Shape::Switch, place)
}

/// One value of the kind `K`, which the help calls `name`.
pub(super) fn value<K: SettingKind>(
    name: &'static str,
    place: fn(&mut Settings) -> &mut Option<K::Value>,
) -> Box<dyn Field> {
    TypedField::<K, _>::boxed(Shape::Value(name), place)
}

/// A repeatable flag, whose layout key takes a list.
pub(super) fn list<K: SettingKind>(
    name: &'static str,
    place: fn(&mut Settings) -> &mut Vec<K::Value>,
) -> Box<dyn Field> {
    TypedField::<K, _>::boxed(Shape::List(name), place)
}

/// How many values a setting has, and their name in the help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// It is on or off.
    Switch,
    /// At most one.
    Value(&'static str),
    /// Any number.
    List(&'static str),
}

/// What the value of a flag may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// UTF-8 text.
    Text,
    /// UTF-8 text for a program, which may begin with a hyphen.
    ProgramText,
    /// A command for the shell.
    Shell,
    /// A path that zhit may create.
    Path,
    /// A path that must exist.
    ExistingPath,
}

/// A kind of value that a setting can have. The value must be a type of the standard library, because the digest hashes
/// its `Debug` text, unless `digest.rs` spells it out.
pub(super) trait SettingKind: Kind<Value: Clone + Debug + PartialEq> + 'static {
    const SYNTAX: Syntax = Syntax::Text;

    /// Reads the value of a flag.
    fn read_flag(text: &OsStr) -> Result<Self::Value, String> {
        Self::read(&text.to_string_lossy())
    }

    /// Formats the value for display.
    fn describe(value: &Self::Value) -> String;
}

/// The operations on the field of one setting.
pub(super) trait Field: Send + Sync {
    fn shape(&self) -> Shape;
    fn syntax(&self) -> Syntax;
    /// See [`Kind::EXPECTED`].
    fn expected(&self) -> &'static str;
    /// See [`Kind::IS_LITERAL`].
    fn is_literal(&self) -> bool;
    /// Stores one value from a layout.
    fn read_key(&self, settings: &mut Settings, text: &str) -> Result<(), String>;
    /// Stores one value from the command line.
    fn read_flag(&self, settings: &mut Settings, text: &OsStr) -> Result<(), String>;
    fn is_set(&self, settings: &Settings) -> bool;
    fn is_equal(&self, one: &Settings, other: &Settings) -> bool;
    /// Overwrites the field, even if it is unset in `from`.
    fn copy(&self, from: &Settings, to: &mut Settings);
    /// Stores each value that is set in `from`. A list is extended rather than replaced.
    fn apply(&self, from: &Settings, to: &mut Settings);
    /// Formats each value for display.
    fn describe(&self, settings: &Settings) -> Vec<String>;
    /// The values, without rounding.
    fn exact(&self, settings: &Settings) -> String;
}

/// The type of a field that holds values of the type `V`.
trait FieldType<V>: Default + PartialEq + 'static {
    fn store(&mut self, value: V);
    fn into_values(self) -> Vec<V>;
}

impl FieldType<Self> for bool {
    fn store(&mut self, value: Self) {
        *self = value;
    }

    fn into_values(self) -> Vec<Self> {
        vec![self]
    }
}

impl<V: PartialEq + 'static> FieldType<V> for Option<V> {
    fn store(&mut self, value: V) {
        *self = Some(value);
    }

    fn into_values(self) -> Vec<V> {
        self.into_iter().collect()
    }
}

impl<V: PartialEq + 'static> FieldType<V> for Vec<V> {
    fn store(&mut self, value: V) {
        self.push(value);
    }

    fn into_values(self) -> Self {
        self
    }
}

/// A field of the type `H`, with values of the kind `K`.
struct TypedField<K, H> {
    shape: Shape,
    place: fn(&mut Settings) -> &mut H,
    kind: PhantomData<fn() -> K>,
}

impl<K: SettingKind, H: FieldType<K::Value>> TypedField<K, H> {
    fn boxed(shape: Shape, place: fn(&mut Settings) -> &mut H) -> Box<dyn Field> {
        let kind = PhantomData;
        Box::new(Self { shape, place, kind })
    }

    /// Reads the field from a copy of the settings, so that a declaration needs only a single, mutable accessor.
    fn get(&self, settings: &Settings) -> H {
        let mut copy = settings.clone();
        std::mem::take((self.place)(&mut copy))
    }
}

impl<K: SettingKind, H: FieldType<K::Value>> Field for TypedField<K, H> {
    fn shape(&self) -> Shape {
        self.shape
    }

    fn syntax(&self) -> Syntax {
        K::SYNTAX
    }

    fn expected(&self) -> &'static str {
        K::EXPECTED
    }

    fn is_literal(&self) -> bool {
        K::IS_LITERAL
    }

    fn read_key(&self, settings: &mut Settings, text: &str) -> Result<(), String> {
        (self.place)(settings).store(read_key::<K>(text)?);
        Ok(())
    }

    fn read_flag(&self, settings: &mut Settings, text: &OsStr) -> Result<(), String> {
        (self.place)(settings).store(K::read_flag(text)?);
        Ok(())
    }

    fn is_set(&self, settings: &Settings) -> bool {
        self.get(settings) != H::default()
    }

    fn is_equal(&self, one: &Settings, other: &Settings) -> bool {
        self.get(one) == self.get(other)
    }

    fn copy(&self, from: &Settings, to: &mut Settings) {
        *(self.place)(to) = self.get(from);
    }

    fn apply(&self, from: &Settings, to: &mut Settings) {
        for value in self.get(from).into_values() {
            (self.place)(to).store(value);
        }
    }

    fn describe(&self, settings: &Settings) -> Vec<String> {
        self.get(settings).into_values().iter().map(K::describe).collect()
    }

    fn exact(&self, settings: &Settings) -> String {
        format!("{:?}", self.get(settings).into_values())
    }
}

impl SettingKind for bool {
    fn describe(value: &Self) -> String {
        value.to_string()
    }
}

impl<const LEAST: u32, const MOST: u32> SettingKind for Count<LEAST, MOST> {
    fn describe(value: &u32) -> String {
        value.to_string()
    }
}

impl<const LEAST: u64, const MOST: u64, const OR_ZERO: bool> SettingKind for Time<LEAST, MOST, OR_ZERO> {
    fn describe(value: &Duration) -> String {
        humantime::format_duration(*value).to_string()
    }
}

impl SettingKind for PoolSize {
    fn describe(value: &Self) -> String {
        value.to_string()
    }
}

impl SettingKind for MemoryBytes {
    fn describe(value: &u64) -> String {
        size(*value)
    }
}

impl SettingKind for EndText {
    const SYNTAX: Syntax = Syntax::ProgramText;

    fn describe(value: &String) -> String {
        quoted(value)
    }
}

impl SettingKind for ExitWait {
    fn describe(value: &Duration) -> String {
        humantime::format_duration(*value).to_string()
    }
}

impl SettingKind for HiddenText {
    const SYNTAX: Syntax = Syntax::ProgramText;

    fn describe(value: &String) -> String {
        quoted(value)
    }
}

impl SettingKind for ShellText {
    const SYNTAX: Syntax = Syntax::Shell;

    fn read_flag(text: &OsStr) -> Result<OsString, String> {
        Ok(text.to_owned())
    }

    fn describe(value: &OsString) -> String {
        quoted(&value.to_string_lossy())
    }
}

impl SettingKind for PathBuf {
    const SYNTAX: Syntax = Syntax::Path;

    fn read_flag(text: &OsStr) -> Result<Self, String> {
        Ok(text.into())
    }

    fn describe(value: &Self) -> String {
        value.display().to_string()
    }
}
