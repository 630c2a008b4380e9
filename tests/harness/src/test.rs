//! One test, and when it runs.

/// The names of tests have these prefixes, so filters can select them. `.config/nextest.toml` knows them, too.
pub(crate) const WIDE: &str = "wide::";
const ALONE: &str = "alone::";

/// A test.
pub struct Test {
    path: String,
    pub(crate) run: Box<dyn FnOnce() -> Result<(), String>>,
    pub(crate) is_alone: bool,
    /// What the test adds to the wide run; `None`: `cargo test` runs it.
    pub(crate) wide: Option<String>,
}

impl Test {
    /// A test that fails if `run` panics. If `run` returns an error, the test counts as ignored for this reason.
    pub fn new(name: impl Into<String>, run: impl FnOnce() -> Result<(), String> + 'static) -> Self {
        Self {
            path: name.into(),
            run: Box::new(run),
            is_alone: false,
            wide: None,
        }
    }

    /// A test that has the path of its function as its name, without the name of the program.
    #[doc(hidden)]
    pub fn of_function(path: &str, run: fn()) -> Self {
        let (_program, name) = path.split_once("::").unwrap_or_default();
        Self::new(name, move || {
            run();
            Ok(())
        })
    }

    /// Lets no other test run at the same time, because this one loads all cores or needs one.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.is_alone = true;
        self
    }

    /// Moves the test to the wide run, because it is slow, needs accurate timing, or depends on other programs. `what` names its group.
    #[must_use]
    pub fn wide(mut self, what: &str) -> Self {
        self.wide = Some(what.to_owned());
        self
    }

    pub(crate) fn name(&self) -> String {
        let wide = if self.wide.is_some() { WIDE } else { "" };
        let alone = if self.is_alone { ALONE } else { "" };
        format!("{wide}{alone}{}", self.path)
    }
}
