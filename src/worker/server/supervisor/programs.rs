//! Chooses between the installed file and a kept program for each start, and checks the result once the process works.
//! `core/src/fleet/programs.rs` has the rules.

use std::sync::Arc;

use zhit_core::fleet::ServerId;

use crate::os::Stat;
use crate::worker::process::info::ProcessInfo;
use crate::worker::server::shared::program::{FileId, InstalledProgram, KeptProgram};
use crate::worker::server::shared::{Context, Kept, Launch, ServerEvent};

/// Where a process gets its program.
pub(super) enum ProgramSource {
    /// From the path in its command. `None` if that program cannot be kept.
    Installed(Option<InstalledProgram>),
    Kept(Arc<KeptProgram>),
}

impl ProgramSource {
    pub(super) const fn kept(&self) -> Option<&Arc<KeptProgram>> {
        match self {
            Self::Installed(_) => None,
            Self::Kept(program) => Some(program),
        }
    }

    /// The process has passed its first accept test. Returns whether it may get Hits.
    pub(super) fn on_works(self, id: ServerId, process: &ProcessInfo, events: &mut Vec<ServerEvent>) -> bool {
        match self {
            Self::Installed(installed) => {
                let program = installed.and_then(|installed| installed.keep(process));
                events.push(ServerEvent::ProgramOpened(id, program.map(Arc::new)));
                true
            }
            Self::Kept(program) => match program.check_libraries(process.pid) {
                Ok(()) => true,
                // The next turn reports the exit, which says nothing about the libraries.
                Err(_) if Stat::of(process.pid).is_none_or(|stat| stat.is_exiting) => false,
                Err(why) => {
                    events.push(ServerEvent::ProgramLost(id, why));
                    false
                }
            },
        }
    }
}

/// Remembers which file was tried last, so that a refused file stays refused.
#[derive(Default)]
pub(super) struct ProgramChooser {
    /// The version that has last started the installed file, and that file unless it was missing.
    last_tried: (u64, Option<FileId>),
}

impl ProgramChooser {
    /// Returns `None` if the server must not start, because its kept program has a defect.
    pub(super) fn choose(
        &mut self,
        context: &Context,
        launch: &Launch,
        events: &mut Vec<ServerEvent>,
    ) -> Option<ProgramSource> {
        let (latest, server) = &launch.latest;
        let file = FileId::installed(server);
        let is_needed = |kept: &&Kept| kept.is_fallback || Some(kept.program.file()) != file;
        let Some(kept) = launch.kept.as_ref().filter(is_needed) else {
            self.last_tried = (*latest, file);
            let sandbox = context.sandbox.as_deref();
            let installed = file.and_then(|file| InstalledProgram::new(&launch.server, file, sandbox));
            return Some(ProgramSource::Installed(installed));
        };
        if let Some(why) = kept.program.defect() {
            events.push(ServerEvent::ProgramLost(launch.id, why));
            return None;
        }
        // A version that has not started yet is about to try the file anyway.
        let (version, tried) = self.last_tried;
        if !kept.is_fallback || (version == *latest && tried != file) {
            events.push(ServerEvent::FileChanged { latest: *latest });
        }
        Some(ProgramSource::Kept(Arc::clone(&kept.program)))
    }
}
