//! Saves what a failed test leaves behind, so that a rare failure can be studied after the run.

use std::fs::{self, File};
use std::io::{self, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::{env, process};

use crate::process::FOR_TESTS;

/// The folder in Cargo's target directory that holds one subfolder per failure.
const FOLDER: &str = "test-failures";

/// Only the last part of a larger file is saved, because tests also write core files and huge bodies.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Saves the report and the files in `room`. Returns the report, followed by their location and the command that
/// repeats the test.
pub(crate) fn keep(test: &str, room: &Path, report: &str) -> io::Result<String> {
    let program = env::current_exe()?;
    let report = format!("{report}\nto repeat it: {}", command(&program, test));
    let folder = folder(test);
    let saved = copy_folder(room, &folder).and_then(|()| fs::write(folder.join("report.txt"), &report));
    Ok(match saved {
        Ok(()) => format!("{report}\nits logs are in {}", folder.display()),
        Err(error) => format!("{report}\ncannot save its logs in {}: {error}", folder.display()),
    })
}

/// The pid keeps a later run from overwriting the evidence.
fn folder(test: &str) -> PathBuf {
    let name = format!("{}-{}", test.replace("::", "."), process::id());
    crate::profile_directory().with_file_name(FOLDER).join(name)
}

fn command(program: &Path, test: &str) -> String {
    let file = program.file_name().unwrap_or_default().to_string_lossy();
    let selection = match file.rsplit_once('-').map_or(&*file, |(name, _hash)| name) {
        "zhit" => "--lib".to_owned(),
        name => format!("--test {name}"),
    };
    let assignment = |name: &&str| Some(format!("{name}='{}' ", env::var(name).ok()?));
    let variables: String = FOR_TESTS.iter().filter_map(assignment).collect();
    format!("{variables}cargo test {selection} -- --exact {test}")
}

/// Copies regular files and folders, but no links, sockets or pipes.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)?.flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        // Some tests make files unreadable on purpose. Skip those and save the rest.
        let _ = match entry.file_type() {
            Ok(kind) if kind.is_dir() => copy_folder(&from, &to),
            Ok(kind) if kind.is_file() => copy_end(&from, &to),
            _ => Ok(()),
        };
    }
    Ok(())
}

fn copy_end(from: &Path, to: &Path) -> io::Result<()> {
    let mut file = File::open(from)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(FILE_BYTES_MAX)))?;
    io::copy(&mut file, &mut File::create(to)?).map(drop)
}
