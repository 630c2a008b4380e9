//! The TypeScript output.

use crate::{Description, Options};

/// Returns one TypeScript source file. The options must have passed [`Options::check`].
pub fn typescript(_description: &Description, _options: &Options) -> String {
    String::new()
}
