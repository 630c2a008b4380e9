//! The Java output.

use crate::{Description, Options};

/// Returns one Java source file. The options must have passed [`Options::check`].
pub fn java(_description: &Description, _options: &Options) -> String {
    String::new()
}
