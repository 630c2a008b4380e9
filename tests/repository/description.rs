//! The README, the help and the packages describe zhit in the same words.

/// The wheel and the Debian package take their description from the crate.
const DESCRIPTION: &str = env!("CARGO_PKG_DESCRIPTION");

#[test]
fn the_help_and_the_wheel_use_the_description_of_the_crate() {
    let about = zhit::cli::command().get_about().map(ToString::to_string);
    assert_eq!(about.as_deref(), Some(DESCRIPTION));
    let mut project = include_str!("../../pyproject.toml").lines();
    assert!(project.any(|line| line.starts_with("dynamic = ") && line.contains("\"description\"")));
}

#[test]
fn the_readme_and_the_client_packages_quote_the_description_of_the_crate() {
    for file in [
        "README.md",
        "libraries/dotnet/Zhit.nuspec",
        "libraries/java/pom.xml",
        "libraries/node/package.json",
        "libraries/php/composer.json",
    ] {
        let text = std::fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))).expect(file);
        assert!(
            text.replace('\n', " ").contains(DESCRIPTION),
            "{file} does not say: {DESCRIPTION}"
        );
    }
}
