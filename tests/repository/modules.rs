//! Checks that modules and the worker's layers depend only on those below them, and that the files of the worker and
//! the listener have no dependency cycles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::Path;

/// The path of a module or an item, such as `crate::worker::slot`.
type Name = String;

/// Maps each file's module to the other files whose items it uses.
type Edges = BTreeMap<Name, BTreeSet<Name>>;

/// The Rust paths that a source file mentions outside its comments and unit tests.
#[derive(Default)]
struct File {
    /// The name that each `use` defines, and its path.
    imports: Vec<(String, Name)>,
    /// The paths that appear outside `use` declarations.
    paths: Vec<Name>,
}

impl File {
    fn parse(text: &str) -> Self {
        let (mut file, mut code) = (Self::default(), String::new());
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with("//"));
        let mut previous = "";
        while let Some(line) = lines.next() {
            let is_for_tests = std::mem::replace(&mut previous, line) == "#[cfg(test)]";
            let item = line.split_once(") ").filter(|_| line.starts_with("pub("));
            let item = item.map_or(line.trim_start_matches("pub "), |(_, item)| item);
            if item == "mod tests {" {
                break;
            }
            let Some(mut tree) = item.strip_prefix("use ").map(str::to_owned) else {
                code.extend([item, "\n"]);
                continue;
            };
            while !tree.contains(';') {
                tree += lines.next().expect("the end of a use");
            }
            if !is_for_tests {
                file.add_imports(&tree);
            }
        }
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
        file.paths = words.filter(|word| word.contains("::")).map(str::to_owned).collect();
        file
    }

    /// Adds the leaves of a tree such as `a::{self, b::{C, D as E}};`.
    fn add_imports(&mut self, tree: &str) {
        let mut prefixes = Vec::new();
        for part in tree.split_inclusive(['{', '}', ',', ';']) {
            let (text, end) = part.split_at(part.len() - 1);
            let text = text.trim();
            if end == "{" {
                prefixes.push(text);
            } else if !text.is_empty() {
                let (leaf, alias) = text
                    .split_once(" as ")
                    .map_or((text, None), |(leaf, alias)| (leaf, Some(alias)));
                let path = prefixes.concat() + leaf;
                let path = path.trim_end_matches("::self");
                let name = alias.or(path.rsplit("::").next()).expect("a name");
                self.imports.push((name.to_owned(), path.to_owned()));
            }
            if end == "}" {
                prefixes.pop();
            }
        }
    }
}

/// A crate's files, indexed by module name. The root module is `crate`.
struct Crate(BTreeMap<Name, File>);

impl Crate {
    fn read(folder: &Path) -> Self {
        let mut all = Self(BTreeMap::new());
        all.add_folder(folder, "crate");
        all
    }

    fn add_folder(&mut self, folder: &Path, parent: &str) {
        for entry in fs::read_dir(folder).expect("cannot read a folder of sources") {
            let path = entry.expect("cannot read a folder of sources").path();
            let stem = path.file_stem().expect("a name").to_string_lossy();
            let name = if stem == "lib" {
                parent.to_owned()
            } else {
                format!("{parent}::{stem}")
            };
            // Unit tests may use higher modules, to check how those modules use the one under test.
            if matches!(&*stem, "main" | "tests" | "testing") {
                continue;
            }
            if path.is_dir() {
                self.add_folder(&path, &name);
            } else if path.extension().is_some_and(|suffix| suffix == "rs") {
                let text = fs::read_to_string(&path).expect("cannot read a source file");
                self.0.insert(name, File::parse(&text));
            }
        }
    }

    /// Returns the file that defines the item at `path`, as seen from `module`, or `None` if the path names a module.
    /// An item from another crate is attributed to the file that imports it.
    fn resolve(&self, module: &str, path: &str) -> Option<Name> {
        let (first, rest) = path.split_once("::").unwrap_or((path, ""));
        let child = format!("{module}::{first}");
        let next = match first {
            "" => return None,
            "crate" => "crate",
            "self" => module,
            "super" => module.rsplit_once("::")?.0,
            _ if self.0.contains_key(&child) => &child,
            _ => {
                let mut imports = self.0.get(module)?.imports.iter();
                return match imports.find(|(name, path)| name == first && path.split("::").next() != Some(first)) {
                    Some((_, target)) => self.resolve(module, &format!("{target}::{rest}")),
                    None => Some(module.to_owned()),
                };
            }
        };
        self.resolve(next, rest)
    }

    fn edges(&self) -> Edges {
        let edges = self.0.iter().map(|(module, file)| {
            let paths = file.imports.iter().map(|(_, path)| path).chain(&file.paths);
            let used = paths.filter_map(|path| self.resolve(module, path));
            (module.clone(), used.filter(|used| used != module).collect())
        });
        edges.collect()
    }
}

/// Returns a shortest non-empty chain of dependencies from one file to another.
fn chain<'a>(edges: &'a Edges, from: &'a str, to: &str) -> Option<Vec<&'a str>> {
    let (mut chains, mut seen) = (VecDeque::from([vec![from]]), BTreeSet::new());
    while let Some(chain) = chains.pop_front() {
        for next in edges[*chain.last()?].iter().filter(|next| seen.insert(*next)) {
            let longer = [&chain[..], &[next]].concat();
            if next == to {
                return Some(longer);
            }
            chains.push_back(longer);
        }
    }
    None
}

/// Returns the dependency cycles within a top-level module, without duplicates.
fn circles(edges: &Edges, top: &str) -> Vec<String> {
    let files = edges.keys().filter(|file| top_of(file) == Some(top));
    let mut seen = BTreeSet::new();
    let found = files.filter_map(|file| chain(edges, file, file));
    let new = found.filter(|circle| seen.insert(circle.iter().copied().collect::<BTreeSet<_>>()));
    new.map(|circle| circle.join(" -> ").replace("crate::", "")).collect()
}

fn top_of(module: &str) -> Option<&str> {
    module.split("::").nth(1)
}

fn edges_in(folder: &str) -> Edges {
    Crate::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).edges()
}

/// The `mod` lines in each `lib.rs` define the order.
#[test]
fn modules_use_only_modules_below_them() {
    for (folder, lib) in [
        ("src", include_str!("../../src/lib.rs")),
        ("core/src", include_str!("../../core/src/lib.rs")),
    ] {
        let declared = lib
            .lines()
            .filter_map(|line| line.trim_start_matches("pub ").strip_prefix("mod "));
        let order: Vec<_> = declared.map(|name| name.trim_end_matches(';')).collect();
        let rank = |top| order.iter().position(|one| *one == top).expect("a module of lib.rs");
        let mut wrong = Vec::new();
        for (file, used) in &edges_in(folder) {
            let Some(own) = top_of(file) else { continue };
            let above = used
                .iter()
                .filter(|used| top_of(used).is_some_and(|top| rank(top) < rank(own)));
            wrong.extend(above.map(|used| format!("{file} uses {used}")));
        }
        assert!(
            wrong.is_empty(),
            "files use modules that are higher in {folder}/lib.rs: {wrong:#?}"
        );
    }
}

#[test]
fn files_of_the_worker_and_the_listener_form_no_cycles() {
    let edges = edges_in("src");
    let found = [circles(&edges, "worker"), circles(&edges, "listener")].concat();
    assert!(
        found.is_empty(),
        "files use each other; move what they share into a file of its own: {found:#?}"
    );
}

#[test]
fn server_code_does_not_depend_on_the_workers_shared_state() {
    let edges = edges_in("src");
    for file in edges.keys().filter(|file| file.starts_with("crate::worker::server")) {
        assert_eq!(chain(&edges, file, "crate::worker::shared"), None);
    }
}

#[test]
fn the_workers_layers_use_only_layers_below_them() {
    const TOP_TO_BOTTOM: [&str; 3] = ["server", "crashes", "process"];
    let edges = edges_in("src");
    let files_of = |layer| {
        let files = edges.keys().filter(|file| top_of(file) == Some("worker"));
        files.filter(move |file| file.split("::").nth(2) == Some(layer))
    };
    let mut wrong = Vec::new();
    for (rank, layer) in TOP_TO_BOTTOM.into_iter().enumerate() {
        for file in files_of(layer) {
            let above = TOP_TO_BOTTOM[..rank].iter().copied().flat_map(files_of);
            let chains = above.filter_map(|higher| chain(&edges, file, higher));
            wrong.extend(chains.min_by_key(Vec::len).map(|chain| chain.join(" -> ")));
        }
    }
    assert!(
        wrong.is_empty(),
        "files use a higher layer; move what they need into src/worker/process/: {wrong:#?}"
    );
    for layer in TOP_TO_BOTTOM {
        assert!(files_of(layer).next().is_some(), "src/worker/ has no module {layer}");
    }
}

#[test]
fn cycles_are_found_through_exports_but_not_through_unit_tests() {
    let circles_with = |text| {
        let files = [
            (
                "crate::top",
                "mod a;\nmod b;\npub use self::a::A as Renamed;\npub(crate) use b::B;",
            ),
            ("crate::top::a", "use super::{\nB,\n};\npub struct A;"),
            ("crate::top::b", text),
            ("crate", "mod top;"),
        ];
        let files = files.map(|(name, text)| (name.to_owned(), File::parse(text)));
        circles(&Crate(files.into()).edges(), "top")
    };
    for text in [
        "use crate::top::Renamed;",
        "use super::{a::{self}};\nfn f(_: a::A) {}",
        "fn f(_: super::a::A) {}",
    ] {
        assert_eq!(circles_with(text), ["top::a -> top::b -> top::a"], "{text}");
    }
    for text in [
        "// super::a::A",
        "#[cfg(test)]\nuse super::a::A;",
        "#[cfg(test)]\nmod tests {\nuse super::super::a::A;\n}",
    ] {
        assert!(circles_with(text).is_empty(), "{text}");
    }
}
