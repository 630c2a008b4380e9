//! Checks the resources that a template still holds after loading its code, because every copy would inherit them.

use std::io;
use std::os::fd::RawFd;
use std::path::PathBuf;

use crate::os::heritage::{Descriptor, Usage, shared_memory};
use crate::os::{family, peers, program_name};
use crate::worker::server::supervisor::channel::FILES_MAX;
use crate::worker::server::supervisor::process::SupervisedProcess;

/// The descriptors of the listening socket and of the output.
const LISTENER: RawFd = 3;
const OUTPUTS: [RawFd; 2] = [1, 2];

/// The maximum number of descriptors that a copy replaces. An order also carries the link, the memory for loans, the
/// keeper and the sandbox.
const REPLACED_MAX: usize = FILES_MAX - 4;

/// What a copy receives in place of one of the template's descriptors.
#[derive(Clone, Copy)]
pub(super) enum Substitute {
    Listener,
    Output,
    /// The same file, with its own offset.
    Reopened,
    /// The copy's private directory, in place of the template's.
    Home,
}

pub(super) fn unreadable(error: &io::Error) -> String {
    format!("zhit cannot check the template in /proc: {error}; do not call prctl(PR_SET_DUMPABLE) before setup")
}

/// The descriptors that each copy must replace, or an error if the template has one that copies cannot share. The
/// template `pid` closes the `ignored` ones itself.
pub(super) fn descriptors(
    process: &SupervisedProcess,
    pid: u32,
    ignored: &[RawFd],
) -> Result<Vec<(Descriptor, Substitute)>, String> {
    let all = Descriptor::all_of(pid).map_err(|error| unreadable(&error))?;
    let target_of = |number| Some(all.iter().find(|one| one.number == number)?.target.clone());
    let (listener, outputs) = (target_of(LISTENER), OUTPUTS.map(target_of));
    let pipe = process
        .output
        .output_pipe
        .fd()
        .and_then(|pipe| rustix::fs::fstat(pipe).ok());
    let pipe = pipe.map(|pipe| PathBuf::from(format!("pipe:[{}]", pipe.st_ino)));
    let is_sandboxed = process.info.is_sandboxed;
    let mut replaced = Vec::new();
    for one in all.into_iter().filter(|one| !ignored.contains(&one.number)) {
        let target = Some(one.target.clone());
        let substitute = match one.usage {
            _ if target == listener => Substitute::Listener,
            _ if is_home(process, &one) => Substitute::Home,
            Usage::Stateless => continue,
            _ if target == pipe || (is_sandboxed && outputs.contains(&target)) => Substitute::Output,
            Usage::Reads => Substitute::Reopened,
            // The program has redirected its output.
            _ if outputs.contains(&target) => continue,
            Usage::Appends if !is_sandboxed => continue,
            Usage::Appends | Usage::Other => return Err(refusal(pid, &one)),
        };
        replaced.push((one, substitute));
    }
    if replaced.len() > REPLACED_MAX {
        return Err(format!(
            "the template has more than {REPLACED_MAX} open files; close them, or open them in setup"
        ));
    }
    Ok(replaced)
}

/// Whether this is the descriptor that the sandbox gave the template for its private directory. The program may have
/// reused the number.
fn is_home(process: &SupervisedProcess, one: &Descriptor) -> bool {
    let home = process.leader.home();
    home.is_some_and(|home| home.fd() == Some(one.number) && home.path() == one.target)
}

fn refusal(pid: u32, one: &Descriptor) -> String {
    let harm = if one.usage == Usage::Appends {
        "so a server in the sandbox could overwrite what others have appended"
    } else {
        "which all servers would share"
    };
    let (number, target) = (one.number, one.target.display());
    let peer = peers::describe(pid, number, &one.target).map_or_else(String::new, |peer| format!(", {peer}"));
    format!("the template has left {target} open (descriptor {number}{peer}), {harm}; close it, or open it in setup")
}

/// Rejects a template that has child processes or writable shared memory.
pub(super) fn others(process: &SupervisedProcess, pid: u32) -> Result<(), String> {
    // If the template runs under a wrapper, the wrapper's other processes do not count.
    let mut children = family::started_by(pid);
    if pid == process.info.pid {
        children.extend(process.leader.orphans());
    }
    if let Some(child) = children.into_iter().find(|child| family::is_alive(*child)) {
        let name = program_name(child);
        return Err(format!(
            "the template has started the process {name}, which all servers would share; start it in setup"
        ));
    }
    match shared_memory(pid, process.info.is_sandboxed).map_err(|error| unreadable(&error))? {
        Some(name) => Err(format!(
            "the template has writable shared memory ({name}), which all servers would share; create it in setup"
        )),
        None => Ok(()),
    }
}
