//! Checks that every relative link in a Markdown file resolves, and that every manual page mentioned in a source file
//! exists.

use std::fs;
use std::path::{Path, PathBuf};

/// Folders that tools generate, which the tests skip along with hidden folders.
const GENERATED: [&str; 5] = ["target", "__pycache__", "node_modules", "corpus", "artifacts"];

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// All text files below a folder, with their content. Symbolic links, virtual environments and caches are skipped.
pub(crate) fn texts(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let entry = entry.expect("an entry");
        let (path, kind) = (entry.path(), entry.file_type().expect("a type"));
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_foreign = path.join("pyvenv.cfg").exists() || path.join("CACHEDIR.TAG").exists();
        if name.starts_with('.') || GENERATED.contains(&name.as_str()) || is_foreign {
            continue;
        }
        if kind.is_dir() {
            found.extend(texts(&path));
        } else if kind.is_file()
            && let Ok(text) = fs::read_to_string(&path)
        {
            found.push((path, text));
        }
    }
    found
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// The lines outside of fenced blocks.
fn prose(text: &str) -> Vec<&str> {
    let (mut lines, mut is_code) = (Vec::new(), false);
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            lines.push(line);
        }
    }
    lines
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for line in prose(text) {
        if line.starts_with('#') {
            let mut anchor = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            anchor.retain(|letter| letter.is_alphanumeric() || letter == '-' || letter == '_');
            anchors.push(anchor);
        }
    }
    anchors
}

/// The targets of all relative links and images.
fn links(text: &str) -> Vec<String> {
    let whole = prose(text).join("\n");
    let without_code: String = whole.split('`').step_by(2).collect();
    let mut links = Vec::new();
    for rest in without_code.split("](").skip(1) {
        if let Some((target, _)) = rest.split_once(')')
            && !target.contains(':')
        {
            links.push(target.to_owned());
        }
    }
    links
}

/// Whether a link on this page points to a file and an anchor that exist.
fn has_target(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() {
        page.to_path_buf()
    } else {
        page.parent().expect("a folder").join(file)
    };
    if anchor.is_empty() || !is_markdown(&target) {
        return target.exists();
    }
    fs::read_to_string(target).is_ok_and(|text| anchors(&text).contains(&anchor.to_owned()))
}

#[test]
fn every_relative_link_resolves() {
    let mut broken = Vec::new();
    for (page, text) in texts(root()) {
        if !is_markdown(&page) {
            continue;
        }
        for link in links(&text) {
            if !has_target(&page, &link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "these links have no target: {broken:#?}");
}

#[test]
fn a_guide_links_to_each_target_once() {
    for (page, text) in texts(&root().join("docs")) {
        // Programs write the other pages.
        if is_markdown(&page) && !text.starts_with("<!--") {
            let mut targets = links(&text);
            targets.sort();
            let repeated = targets.windows(2).find(|pair| pair[0] == pair[1]);
            assert_eq!(repeated, None, "{}", page.display());
        }
    }
}

#[test]
fn each_index_links_to_everything_in_its_folder() {
    for folder in ["docs", "examples"] {
        let index = fs::read_to_string(root().join(folder).join("README.md")).expect("an index");
        let links = links(&index);
        for entry in fs::read_dir(root().join(folder)).expect(folder) {
            let path = entry.expect(folder).path();
            let name = path.file_name().expect("a name").to_string_lossy();
            let is_wanted = path.is_dir() || is_markdown(&path);
            if is_wanted && name != "README.md" && !GENERATED.contains(&&*name) {
                let is_linked = links.iter().any(|link| link.split('/').next() == Some(&name));
                assert!(is_linked, "{folder}/README.md has no link to {name}");
            }
        }
    }
}

/// Relative links do not work in a published package, so their text must tell the reader which file in the repository
/// to open.
#[test]
fn links_in_packaged_readmes_show_their_path() {
    for language in ["dotnet", "java", "node", "php", "python"] {
        let folder = root().join("libraries").join(language);
        let text = fs::read_to_string(folder.join("README.md")).expect("a README");
        for link in links(&text) {
            let (file, _) = link.split_once('#').unwrap_or((&link, ""));
            if file.is_empty() {
                continue;
            }
            let target = folder.join(file).canonicalize().expect("a target");
            for (end, _) in text.match_indices(&format!("]({link})")) {
                let (_, shown) = text[..end].rsplit_once('[').expect("the text of a link");
                let named = root().join(shown).canonicalize().ok();
                assert_eq!(named.as_ref(), Some(&target), "{language}: [{shown}]({link})");
            }
        }
    }
}

#[test]
fn each_page_that_a_source_names_exists() {
    let mut missing = Vec::new();
    for (path, text) in texts(root()) {
        for rest in text.split("docs/").skip(1) {
            let end = rest.find(|letter: char| !letter.is_ascii_lowercase() && letter != '-');
            let (name, behind) = rest.split_at(end.unwrap_or(rest.len()));
            if behind.starts_with(".md") && !root().join(format!("docs/{name}.md")).exists() {
                missing.push(format!("{}: {name}.md", path.display()));
            }
        }
    }
    assert!(missing.is_empty(), "the manual lacks these pages: {missing:#?}");
}

#[test]
fn the_walkthrough_names_files_and_functions_that_exist() {
    let read = |path: &str| fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    let tour = read("src/walkthrough.md");
    let steps: Vec<_> = tour
        .lines()
        .filter_map(|line| line.strip_prefix("- [")?.split_once(']'))
        .collect();
    assert!(steps.len() >= 20, "each step is a line `- [FILE](LINK): FUNCTIONS`");
    for (path, rest) in steps {
        let source = read(path);
        for function in rest.split('`').skip(1).step_by(2) {
            let defines = |line: &str| {
                line.contains(&format!("fn {function}("))
                    || (line.starts_with("static ") && line.contains(&format!(" {function}(")))
            };
            assert!(source.lines().any(defines), "{path} has no function {function}");
        }
    }
    for name in tour.split('`').skip(1).step_by(2) {
        let path = Path::new(name);
        if name.contains('/') && path.extension().is_some_and(|extension| extension == "rs") {
            let file = name
                .strip_prefix("core/")
                .map_or(format!("src/{name}"), |rest| format!("core/src/{rest}"));
            assert!(root().join(&file).exists(), "{file} does not exist");
        }
    }
}

#[test]
fn links_and_anchors_are_found_only_outside_of_code() {
    let text = "# Run `zhit serve`, twice\n[a\nb](a.md#b) `[c](d)` [`e`](#f) [g](https://example.org)\n```sh\n# h\n[i](j)\n```\n";
    assert_eq!(anchors(text), ["run-zhit-serve-twice"]);
    assert_eq!(links(text), ["a.md#b", "#f"]);
    let page = root().join("CONTRIBUTING.md");
    assert!(has_target(&page, "#rules"));
    assert!(!has_target(&page, "README.md#no-such-heading"));
    assert!(!has_target(&page, "no-such-file"));
}
