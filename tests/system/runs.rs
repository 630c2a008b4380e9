//! Which run a test belongs to. Here the wide run is the rule, because most results depend on the versions of other programs.

/// A plain `cargo test` runs the tests whose names contain one of these. They must be quick, download nothing, and pass on a busy
/// machine. They may use only what the README lists, or the runtime of a library in any supported version.
const DEFAULT_RUN: [&str; 7] = [
    "manual::readme::",
    "::end_to_end",
    "documents::every_recipe_is_tested",
    "examples::every_case_belongs_to_an_example",
    "examples::the_layouts_in_the_man_page_are_valid",
    "packaging::the_scripts_of_the_package_name_each_service",
    "packaging::the_units_of_servers_keep_crash_reports",
];

pub(crate) fn is_default(name: &str) -> bool {
    DEFAULT_RUN.iter().any(|part| name.contains(part))
}

/// Whether to include the slow extras of the libraries and the manual, such as packages, wine and other Pythons. `.ci/quick` skips them.
pub(crate) fn includes_slow() -> bool {
    std::env::var_os("SKIP_SLOW_TESTS").is_none()
}
