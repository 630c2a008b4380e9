//! The flags of `zhit client` that call a library's methods.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use zhit_codegen::{Language, Options};
use zhit_core::text::{Choice, one_line};

use crate::client::HitUse;
use crate::client::call::{Arguments, Call, Download, Empty, Listing};
use crate::os::read_limited;
use crate::term::Format;

/// The flags that rule out a call or a listing.
const NO_CALL: [&str; 7] = ["lines", "replay", "builtin", "handler", "hold", "open", "close"];

/// The default for `--interface`.
const INTERFACE: &str = "Server";

/// The limit for the file of `--compare`: twice the longest reply to `list`, because it may be indented or UTF-16.
const OLD_LIST_MIB_MAX: usize = 128;

/// A value of the client's `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientFormat {
    Replies(Format),
    Code(Language),
}

impl Choice for ClientFormat {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (Self::Replies(Format::Text), "text", "replies as they are"),
        (Self::Replies(Format::Json), "json", "a JSON object for each reply"),
        (
            Self::Code(Language::Java),
            "java",
            "with --methods: a typed client for Java",
        ),
        (
            Self::Code(Language::TypeScript),
            "typescript",
            "with --methods: a typed client for Node",
        ),
    ];
}

impl ClientFormat {
    /// The format of everything other than source code.
    pub(super) const fn of_replies(self) -> Format {
        match self {
            Self::Replies(format) => format,
            Self::Code(_) => Format::Text,
        }
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Call a library's methods")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct CallArgs {
    /// List the methods of a C, C++ or Python server
    ///
    /// With --format java or typescript, print the source code of a typed client instead. With --local, zhit starts the
    /// server whose command follows --, lists it, and stops it again.
    #[arg(long, conflicts_with_all = ["call", "object", "into"], conflicts_with_all = NO_CALL)]
    pub(super) methods: bool,
    /// With --methods: list the changes that can break the callers of an old release
    ///
    /// FILE is that release's output of --methods --json. zhit prints one line for each change, and exits with 3 if
    /// there is any. An undeclared type is compatible with everything.
    #[arg(hide_short_help = true, long, value_name = "FILE", conflicts_with = "exit_status")]
    compare: Option<PathBuf>,
    /// Name the main interface of the generated code [default: Server]
    #[arg(hide_short_help = true, long, value_name = "NAME")]
    interface: Option<String>,
    /// Put the generated Java in this package [default: none]
    #[arg(hide_short_help = true, long, value_name = "NAME")]
    package: Option<String>,
    /// Import zhit's client from this Java package, or from a module such as ./zhit.mjs
    ///
    /// By default, Java expects the class Zhit in the same package, and TypeScript imports the npm package zhit.
    #[arg(hide_short_help = true, long, value_name = "NAME")]
    import_from: Option<String>,
    /// Call a method with name=TEXT, name:=JSON or name@FILE
    ///
    /// Each REQUEST is an argument, and its first separator decides the type. name@FILE sends bytes, one name@- streams
    /// stdin, and name:=@FILE reads JSON from a file. Omit the name for a positional argument, as in :=6.
    ///
    /// Text prints with a final newline, bytes print exactly, null prints nothing, and other values print as one line
    /// of JSON. A generator prints each item. An exception goes to stderr, and the exit code is 1.
    ///
    /// To call a method that answers broadcasts, in every server, use zhit broadcast --call.
    #[arg(long, value_name = "METHOD", conflicts_with = "local", conflicts_with_all = NO_CALL)]
    call: Option<String>,
    /// Pass an argument to a Python class's constructor, in a Hit's first command; repeatable
    #[arg(hide_short_help = true, long, value_name = "ARG", conflicts_with = "object", conflicts_with_all = NO_CALL)]
    new: Vec<OsString>,
    /// Call the handle with this number, which an earlier call in the same Hit printed
    #[arg(hide_short_help = true, long, value_name = "N", requires = "call", conflicts_with = "local", conflicts_with_all = NO_CALL)]
    object: Option<u64>,
    /// Close the instance of a shared Hit after this call
    ///
    /// In a Hit from --open, a Python context manager otherwise sees Lost at the end, and may roll back. Under
    /// --hold, it does so despite --last if another call has failed.
    #[arg(hide_short_help = true, long, conflicts_with = "local", conflicts_with_all = NO_CALL)]
    last: bool,
    /// Write the bytes that the method streams or returns to FILE
    ///
    /// A regular file is replaced only on success. If the method neither streams nor returns bytes, the exit code is 1.
    /// With -, the bytes go to stdout and no other value is printed.
    ///
    /// The new file keeps the old one's mode and ACL. If zhit cannot rename it into place, as for a single-file mount,
    /// it overwrites FILE.
    #[arg(hide_short_help = true, long, value_name = "FILE", requires = "call", conflicts_with = "local", conflicts_with_all = NO_CALL)]
    into: Option<PathBuf>,
    /// With --into, empty the file if the method streams nothing and returns null, true or 0
    ///
    /// Generators and C++ streams announce an empty stream by themselves. Use this for a C method that sends no empty
    /// piece.
    #[arg(hide_short_help = true, long, requires = "into", conflicts_with_all = ["methods", "local", "no_empty"], conflicts_with_all = NO_CALL)]
    allow_empty: bool,
    /// With --into, fail and keep the file even if the method streams or returns empty bytes
    #[arg(hide_short_help = true, long, requires = "into", conflicts_with_all = ["methods", "local"], conflicts_with_all = NO_CALL)]
    no_empty: bool,
}

impl CallArgs {
    /// Returns what `--methods` must print instead of the signatures.
    pub(super) fn listing(&self, format: ClientFormat) -> Result<Option<Listing>, String> {
        if self.compare.is_some() && !self.methods {
            return Err("--compare needs --methods".to_owned());
        }
        let ClientFormat::Code(language) = format else {
            if self.interface.is_some() || self.package.is_some() || self.import_from.is_some() {
                return Err(
                    "--interface, --package and --import-from need --methods --format java or typescript".to_owned(),
                );
            }
            return self.compare.as_deref().map(old_list).transpose();
        };
        if self.compare.is_some() {
            return Err(format!(
                "--compare prints text or JSON; remove --format {}",
                format.name()
            ));
        }
        if !self.methods {
            return Err(format!("--format {} needs --methods", format.name()));
        }
        let options = Options {
            package: self.package.clone(),
            name: self.interface.as_deref().unwrap_or(INTERFACE).to_owned(),
            client: self.import_from.clone(),
        };
        options.check(language)?;
        Ok(Some(Listing::Code(language, options)))
    }

    /// Returns the call with `words` as its arguments, or `None` for plain requests.
    pub(super) fn into_call(
        self,
        words: &[OsString],
        hit_use: &HitUse,
        listing: Option<Listing>,
    ) -> Result<Option<Call>, String> {
        if !self.methods && self.call.is_none() {
            if self.last || !self.new.is_empty() {
                return Err("--new and --last need --call or --methods".to_owned());
            }
            return Ok(None);
        }
        let owns_hit = *hit_use == HitUse::Own;
        if owns_hit && self.object.is_some() {
            return Err("cannot use --object in a new Hit: a handle ends with its Hit; \
                        run both calls under zhit client --hold, or with the same --hit"
                .to_owned());
        }
        let constructor = arguments(&self.new)?;
        if constructor.has_stream {
            return Err("cannot stream stdin to a constructor: only methods take streams; send it as bytes with name@/dev/stdin".to_owned());
        }
        let arguments = arguments(words)?;
        if constructor.reads_stdin && arguments.reads_stdin {
            return Err("cannot read stdin for both --new and the method: pass one of them as name@FILE".to_owned());
        }
        let download = |path: PathBuf| {
            if path.as_os_str() == "-" {
                Download::Stdout
            } else {
                Download::File(path)
            }
        };
        Ok(Some(Call {
            constructor: (!self.new.is_empty()).then_some(constructor),
            method: self.call,
            listing,
            arguments,
            object: self.object,
            download: self.into.map(download),
            empty: match (self.no_empty, self.allow_empty) {
                (true, _) => Empty::Never,
                (false, false) => Empty::IfSent,
                (false, true) => Empty::Always,
            },
            closes: owns_hit || self.last,
        }))
    }
}

fn old_list(path: &Path) -> Result<Listing, String> {
    let file = read_limited(path, OLD_LIST_MIB_MAX, "a list of methods").map_err(|error| error.to_string());
    let name = path.to_string_lossy();
    (file.and_then(Listing::since)).map_err(|why| format!("cannot compare with {}: {why}", one_line(&name)))
}

/// Parses a call's arguments, and refuses text that may be meant as a file.
pub(super) fn arguments(words: &[OsString]) -> Result<Arguments, String> {
    for word in words {
        Arguments::check_text(word, |path| path.exists() && !path.is_dir())?;
    }
    Arguments::parse(words, &read)
}

fn read(path: &Path, mib_max: usize) -> io::Result<Vec<u8>> {
    // Refuse a huge file before it fills the memory.
    if path.metadata()?.len() > (mib_max as u64) << 20 {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    read_limited(path, mib_max, "an argument")
}
