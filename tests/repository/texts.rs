//! Generates the completions and the section 1 man pages from the flags in `src/cli/`, the examples in
//! `src/cli/texts.rs`, and the text in `man/source/` and `completions/source/`.
//!
//! `generated.rs` compares them with the files in `completions/` and `man/`, or writes these files.

use std::collections::BTreeSet;

use clap::{Arg, Command};
use clap_complete::Shell;
use roff::{Inline, Roff, bold, italic, roman};
use support::manual::{json_objects, parts};
use zhit::cli;
use zhit_core::Exit;

/// A generated file: its path in the repository, and its content.
pub(crate) type Generated = (String, Vec<u8>);

/// If this variable is set, the test writes the files instead of comparing them.
pub(crate) const WRITE: &str = "ZHIT_GENERATE";

/// The longest term in a list (such as a JSON key) that still appears beside its description instead of above it.
const TERM_WIDTH_MAX: usize = 20;

/// All generated files.
pub(crate) fn files() -> Vec<Generated> {
    let pages = command_pages();
    let all_pages = [pages.clone(), vec![layout_page()]].concat();
    [completions(), pages, crate::reference::files(&all_pages)].concat()
}

fn command_pages() -> Vec<Generated> {
    let mut files = Vec::new();
    // There is no page for `zhit help`.
    let mut zhit = cli::command().disable_help_subcommand(true);
    zhit.build();
    let with_notice = |page| [notice(r#".\""#, "man").into_bytes(), page].concat();
    files.push(("man/zhit.1".to_owned(), with_notice(overview(&zhit))));
    let pages = zhit.get_subcommands().map(|command| {
        let name = command.get_name();
        (format!("man/zhit-{name}.1"), with_notice(page(command, &zhit)))
    });
    files.extend(pages);
    files
}

/// Returns zhit-layout(5) with the current version number. Everything but its first line is written by hand.
pub(crate) fn layout_page() -> Generated {
    let (_, rest) = include_str!("../../man/zhit-layout.5")
        .split_once('\n')
        .expect("a first line");
    let version = env!("CARGO_PKG_VERSION");
    let page = format!(".TH zhit-layout 5 \"\" \"zhit {version}\" \"zhit manual\"\n{rest}");
    ("man/zhit-layout.5".to_owned(), page.into_bytes())
}

/// The comment that begins each generated file in this folder.
fn notice(comment: &str, folder: &str) -> String {
    format!(
        "{comment} This file is generated. In zhit's repository, edit src/cli/ or {folder}/source/, and run:\n\
         {comment} {WRITE}=1 cargo test --test repository\n"
    )
}

fn completions() -> Vec<Generated> {
    let shells = [
        (Shell::Bash, "zhit.bash"),
        (Shell::Zsh, "_zhit"),
        (Shell::Fish, "zhit.fish"),
    ];
    let files = shells.into_iter().map(|(shell, file)| {
        let mut text = Vec::new();
        clap_complete::generate(shell, &mut cli::command(), "zhit", &mut text);
        let mut script = String::from_utf8(text).expect("text");
        for flag in hidden_flags() {
            script = without_flag(&script, &flag);
        }
        let mut text = with_names(shell, &script);
        let start = match shell {
            // zsh looks for #compdef only in the first line.
            Shell::Zsh => text.find('\n').expect("a first line") + 1,
            _ => 0,
        };
        text.insert_str(start, &notice("#", "completions"));
        (format!("completions/{file}"), text.into_bytes())
    });
    files.collect()
}

/// The long names of the flags that only zhit's own processes pass.
fn hidden_flags() -> BTreeSet<String> {
    let mut zhit = cli::command();
    zhit.build();
    let arguments = zhit.get_subcommands().flat_map(Command::get_arguments);
    let hidden = arguments.filter(|argument| argument.is_hide_set());
    hidden.filter_map(Arg::get_long).map(str::to_owned).collect()
}

/// Removes a flag from a script for any shell. `clap_complete` offers even hidden flags, and clap cannot remove one.
fn without_flag(script: &str, flag: &str) -> String {
    let definitions = [format!("--{flag}["), format!("--{flag}=["), format!(" -l {flag} ")];
    let mut kept = String::new();
    let mut is_in_bash_case = false;
    for line in script.split_inclusive('\n') {
        if is_in_bash_case || line.trim() == format!("--{flag})") {
            is_in_bash_case = line.trim() != ";;";
        } else if !definitions.iter().any(|definition| line.contains(definition)) {
            let line = line.replace(&format!(" --{flag} "), " ");
            kept += &line.replace(&format!(" --{flag})"), ")");
        }
    }
    for spelling in [format!("--{flag}"), format!("-l {flag}")] {
        assert!(!kept.contains(&spelling), "the completions still mention {spelling}");
    }
    kept
}

/// Extends a completion script to offer names from the running cluster, which it gets from `zhit ping --complete`.
fn with_names(shell: Shell, script: &str) -> String {
    let replace = |from: &str, to: &str| {
        assert!(
            script.contains(from),
            "the completions for {shell} have changed: {from} is missing"
        );
        script.replace(from, to)
    };
    match shell {
        Shell::Bash => {
            let script = replace("complete -F _zhit ", "complete -F _zhit_names ");
            // When there are no candidates, bash completes paths itself, quoting spaces and adding a slash to
            // directories.
            let script = script.replace(r#"COMPREPLY=($(compgen -f "${cur}"))"#, "COMPREPLY=()");
            assert!(!script.contains("compgen -f"), "the completions for bash have changed");
            include_str!("../../completions/source/names.bash").to_owned() + &script
        }
        Shell::Zsh => {
            let begin = "\n_zhit() {\n";
            let names = include_str!("../../completions/source/names.zsh");
            replace(begin, &format!("\n{names}_zhit() {{\n    _zhit_names && return\n"))
        }
        _ => script.to_owned() + include_str!("../../completions/source/names.fish") + &names_in_fish(),
    }
}

/// Returns a fish `complete` line for each argument that takes a name from the cluster. Fish offers names nowhere else.
fn names_in_fish() -> String {
    let mut zhit = cli::command();
    zhit.build();
    let mut lines = String::new();
    for command in std::iter::once(&zhit).chain(zhit.get_subcommands()) {
        let name = command.get_name();
        let condition = if name == "zhit" {
            "__fish_zhit_needs_command".to_owned()
        } else {
            let names: Vec<&str> = std::iter::once(name).chain(command.get_visible_aliases()).collect();
            format!("__fish_zhit_using_subcommand {}", names.join(" "))
        };
        for argument in command
            .get_arguments()
            .filter(|argument| cli::has_names(name, argument))
        {
            let flag = argument.get_long().map_or_default(|flag| format!("-l {flag} -r "));
            let line = format!("complete -c zhit -n \"{condition}\" {flag}-f -a \"(__fish_zhit_names)\"\n");
            lines.push_str(&line);
        }
    }
    lines
}

/// zhit(1): an overview, and everything that all commands share.
fn overview(zhit: &Command) -> Vec<u8> {
    let mut page = begin(zhit, "zhit");
    page.control("SH", ["COMMANDS"]);
    for command in zhit.get_subcommands() {
        let about = command.get_about().map_or_default(ToString::to_string);
        let reference = reference(&format!("zhit-{}", command.get_name()), "1");
        page.control("TP", []).text(reference).text([roman(about)]);
    }
    page.control("SH", ["OPTIONS"]).text([
        roman("These options work with all commands. Throughout this manual, a "),
        italic("TIME"),
        roman(" is a number with its unit, such as 250ms, 5s or 2m."),
    ]);
    for option in options(zhit) {
        entry(&mut page, option);
    }
    page.control("SH", ["EXIT CODES"]);
    compact(&mut page, &Exit::TABLE);
    let environment = include_str!("../../man/source/environment.txt");
    section(&mut page, "ENVIRONMENT", cli::pairs(environment));
    section(
        &mut page,
        "FILES",
        cli::pairs(include_str!("../../man/source/files.txt")),
    );
    examples(&mut page, "zhit");
    end(page, "zhit", zhit)
}

/// The page of one command.
fn page(command: &Command, zhit: &Command) -> Vec<u8> {
    let name = command.get_name();
    let mut page = begin(command, &format!("zhit-{name}"));
    page.control("SH", ["OPTIONS"]);
    for argument in command.get_positionals() {
        entry(&mut page, argument);
    }
    let mut heading = None;
    let is_own = |option: &&Arg| !option.is_global_set() && !is_built_in(option);
    for option in options(command).into_iter().filter(is_own) {
        if option.get_help_heading() != heading {
            heading = option.get_help_heading();
            page.control("SS", heading);
        }
        entry(&mut page, option);
    }
    page.control("SS", ["Global options and exit codes"])
        .text([roman("See zhit(1).")]);
    if name == "worker" {
        let environment = include_str!("../../man/source/handler-environment.txt");
        section(&mut page, "ENVIRONMENT OF CMD", cli::pairs(environment));
        page.control("SH", ["PROGRESS AND ERRORS OF CMD"])
            .text([roman("CMD can write these lines to file descriptor 3:")]);
        entries(
            &mut page,
            cli::pairs(include_str!("../../man/source/handler-control.txt")),
        );
    }
    notes(&mut page, name);
    examples(&mut page, name);
    // Unit tests compare these with the real output.
    let outputs = match name {
        "broadcast" => include_str!("../../man/source/output/broadcast.txt"),
        "ping" => include_str!("../../man/source/output/ping.txt"),
        _ => "",
    };
    for (when, output) in parts(outputs) {
        let output = output.replace("zhit VERSION", concat!("zhit ", env!("CARGO_PKG_VERSION")));
        page.control("PP", []).text(styled(when));
        // These lines are as wide as a terminal, so the indentation must be small.
        page.control("in", ["2n"]).control("nf", []);
        for line in output.lines() {
            page.text([roman(line)]);
        }
        page.control("fi", []).control("in", []);
    }
    let mut objects = json_objects(name).peekable();
    if objects.peek().is_some() {
        page.control("SH", ["JSON"]).text([roman("Each line is one object.")]);
    }
    for (when, keys) in objects {
        page.control("PP", []).text(styled(when));
        compact(&mut page, &cli::pairs(keys).collect::<Vec<_>>());
    }
    end(page, &format!("zhit-{name}"), zhit)
}

/// Starts a page with its title, name, synopsis and description.
fn begin(command: &Command, name: &str) -> Roff {
    let mut page = Roff::new();
    // The third field is the date, which we leave blank. It has to be a space, because `roff` would not quote an empty
    // string and the next field would take its place.
    let version = format!("zhit {}", env!("CARGO_PKG_VERSION"));
    page.control("TH", [name, "1", " ", &version, "zhit manual"])
        // Turn off hyphenation and justification, which would distort names and commands.
        .control("nh", [])
        .control("ad", ["l"]);
    let about = command.get_about().map_or_default(ToString::to_string);
    let (first, rest) = about.split_at(1);
    page.control("SH", ["NAME"])
        .text([roman(format!("{name} - {}{rest}", first.to_lowercase()))]);
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage: ");
    let usage = usage.replace(['<', '>'], "");
    let (program, arguments) = usage.split_at(usage.find(" [").unwrap_or(usage.len()));
    page.control("SH", ["SYNOPSIS"]).text([bold(program), roman(arguments)]);
    page.control("SH", ["DESCRIPTION"]);
    let description = command.get_long_about().map_or_default(ToString::to_string);
    // The first paragraph is already in NAME.
    let (_, description) = description.split_once("\n\n").unwrap_or_default();
    paragraphs(&mut page, "PP", description);
    page
}

/// Finishes a page with references to the other pages.
fn end(mut page: Roff, name: &str, zhit: &Command) -> Vec<u8> {
    let commands = zhit
        .get_subcommands()
        .map(|command| format!("zhit-{}", command.get_name()));
    let pages = std::iter::once("zhit".to_owned())
        .chain(commands)
        .map(|page| (page, "1"));
    let pages = pages.chain([("zhit-layout".to_owned(), "5")]);
    let mut line = Vec::new();
    for (other, section) in pages.filter(|(other, _)| other != name) {
        if !line.is_empty() {
            line.push(roman(", "));
        }
        line.extend(reference(&other, section));
    }
    page.control("SH", ["SEE ALSO"]).text(line);
    page.control("PP", [])
        .text([roman("The full manual starts at docs/README.md in the source tree.")]);
    page.render().into_bytes()
}

/// Adds the command's file in `man/source/notes/`, if it has one. The file's last part becomes the NOTES section about
/// rare cases. Each earlier part becomes a list, whose title is its first line.
fn notes(page: &mut Roff, name: &str) {
    let path = format!("{}/man/source/notes/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let Ok(text) = std::fs::read_to_string(path) else {
        return;
    };
    let text: &'static str = text.leak();
    let (lists, notes) = text.rsplit_once("\n\n").unwrap_or(("", text));
    for (title, list) in parts(lists) {
        section(page, title, cli::pairs(list));
    }
    section(page, "NOTES", cli::pairs(notes));
}

/// The visible options, in the order of `--help`.
fn options(command: &Command) -> Vec<&Arg> {
    let options = command
        .get_arguments()
        .filter(|one| !one.is_positional() && !one.is_hide_set());
    let options: Vec<&Arg> = options.collect();
    // Options without a heading come first, then the options of each heading.
    let mut headings = vec![None];
    let mut known = BTreeSet::from([None]);
    headings.extend(
        options
            .iter()
            .map(|one| one.get_help_heading())
            .filter(|one| known.insert(*one)),
    );
    let of = |heading| {
        options
            .iter()
            .copied()
            .filter(move |one| one.get_help_heading() == heading)
    };
    headings.into_iter().flat_map(of).collect()
}

/// Whether clap adds this option by itself: `--help` and `--version`.
fn is_built_in(option: &Arg) -> bool {
    matches!(option.get_id().as_str(), "help" | "version")
}

/// An option or argument with its help.
fn entry(page: &mut Roff, argument: &Arg) {
    let mut names: Vec<String> = argument
        .get_short()
        .map(|short| format!("-{short}"))
        .into_iter()
        .collect();
    names.extend(argument.get_long().map(|long| format!("--{long}")));
    let mut header = Vec::new();
    if !names.is_empty() {
        header.push(bold(names.join(", ")));
    }
    if argument.get_action().takes_values() {
        let value = argument.get_value_names().unwrap_or_default().join(" ");
        header.extend([roman(if names.is_empty() { "" } else { " " }), italic(value)]);
    }
    page.control("TP", []).text(header);
    let help = argument.get_long_help().or_else(|| argument.get_help());
    let help = help.map_or_default(ToString::to_string);
    paragraphs(page, "IP", &help);
    let values = argument.get_possible_values();
    let values = values
        .iter()
        .filter_map(|value| Some((value.get_name(), value.get_help()?.to_string())));
    let values: Vec<_> = values.collect();
    if !values.is_empty() {
        page.control("RS", []);
        compact(page, &values);
        page.control("RE", []);
    }
}

/// Adds the paragraphs of `text`, separated by the macro `between`.
fn paragraphs(page: &mut Roff, between: &str, text: &str) {
    for (number, paragraph) in text.split("\n\n").enumerate() {
        if number > 0 {
            page.control(between, []);
        }
        page.text(styled(paragraph));
    }
}

/// Sets the parts between backticks in bold, which the Markdown reference shows as code.
fn styled(text: &str) -> Vec<Inline> {
    let mut line = Vec::new();
    for (number, part) in text.split('`').enumerate() {
        line.push(if number % 2 == 1 { bold(part) } else { roman(part) });
    }
    line
}

fn section(page: &mut Roff, title: &str, all: impl IntoIterator<Item = cli::Entry>) {
    page.control("SH", [title]);
    entries(page, all);
}

fn entries(page: &mut Roff, all: impl IntoIterator<Item = cli::Entry>) {
    for (term, meaning) in all {
        page.control("TP", []).text([bold(term)]).text(styled(meaning));
    }
}

/// Adds entries without blank lines between them. Their descriptions are aligned, except after very long terms.
fn compact<T: AsRef<str>>(page: &mut Roff, all: &[(&str, T)]) {
    let widths = all
        .iter()
        .map(|(term, _)| term.len())
        .filter(|width| *width <= TERM_WIDTH_MAX);
    let width = format!("{}n", widths.max().unwrap_or(TERM_WIDTH_MAX) + 2);
    for (term, meaning) in all {
        page.control("TP", [&*width])
            .text([bold(*term)])
            .text(styled(meaning.as_ref()))
            .control("PD", ["0"]);
    }
    page.control("PD", []);
}

fn examples(page: &mut Roff, name: &str) {
    page.control("SH", ["EXAMPLES"]);
    for (what, line) in cli::examples(name) {
        page.control("PP", []).text([roman(what)]);
        page.control("RS", ["4"])
            .control("nf", [])
            .text([bold(line)])
            .control("fi", [])
            .control("RE", []);
    }
}

/// The name of another page, such as zhit-layout(5).
fn reference(name: &str, section: &str) -> [Inline; 2] {
    [bold(name), roman(format!("({section})"))]
}
