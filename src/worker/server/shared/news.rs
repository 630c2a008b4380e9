//! The supervisor's only operation: it reports what it has observed, and receives its next tasks.

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::diagnosis::{self, Symptom};
use zhit_core::fleet::{Event, Fleet, Interface, ServerId, TemplateId};
use zhit_core::protocol::{Moment, Status};
use zhit_core::text::human::{size, span};

use super::diagnosis::Diagnosis;
use super::program::KeptProgram;
use super::servers::Servers;
use super::state::{Advice, LogLine, State};
use super::task::Task;
use super::versions::SETTLED_AFTER;
use crate::worker::crashes::Ending;
use crate::worker::process::info::ProcessInfo;

/// How long an unused connection to an address is kept for the next Hit. Some servers allow only a few connections.
const SPARE_MAX: Duration = Duration::from_secs(10);

/// An observation of the supervisor, or the result of one of its tasks.
pub(crate) enum ServerEvent {
    /// The last non-blank line of the current attempt to start has changed.
    LastLine(Option<String>),
    Started(ServerId, Arc<ProcessInfo>, Origin),
    /// A task could not create the socket or the process. `is_being_written` means that another process is still
    /// writing the program.
    NotStarted {
        id: ServerId,
        why: String,
        is_being_written: bool,
    },
    /// A replacement has found a file that has not been tried. `latest` is from its [`Launch`](super::Launch).
    FileChanged {
        latest: u64,
    },
    /// A server that started the installed file has passed its first accept test, and has this program.
    /// [`Works`](Self::Works) follows.
    ProgramOpened(ServerId, Option<Arc<KeptProgram>>),
    /// The kept program of this starting server must not serve, for this reason.
    ProgramLost(ServerId, String),
    /// The list of methods that a server has handed over during its accept test. [`Works`](Self::Works) follows.
    Listed(ServerId, Option<Interface>),
    /// An accept test succeeded. `connection` is the accept test's connection, if it is still open, and `bytes` is the
    /// resident memory of the process.
    Works {
        id: ServerId,
        connection: Option<OwnedFd>,
        bytes: u64,
    },
    Measured {
        id: ServerId,
        bytes: u64,
    },
    Symptom(ServerId, Symptom),
    /// The report about a hung process was started, and has this path.
    StacksRead(Box<Diagnosis>, Option<PathBuf>),
    /// A server has closed the connection of a finished Hit.
    ConnectionClosed(Arc<OwnedFd>),
    /// A process has not closed the connection of a finished Hit in time.
    ConnectionOverdue(Arc<OwnedFd>),
    /// A server that should have been ended was spared, because a debugger is attached.
    Debugged(ServerId),
    /// A server that should have been stopped has no process, so it has already ended.
    Gone(ServerId),
    /// A new process has exited without accepting the test's connection. [`Exited`](Self::Exited) follows.
    NeverAccepted,
    Exited(ServerId, Exited),
    /// This server's process has loaded its code. If it is not safe to fork, `fitness` gives the reason.
    TemplateLoaded {
        id: ServerId,
        fitness: Result<(), String>,
    },
    /// The process of this server has accepted a connection instead of becoming a template.
    NoTemplate(ServerId),
    /// The process of this server has chosen to serve instead of becoming a bare template.
    TemplateDeclined(ServerId),
    /// A template is running, but has failed to make a copy. `why` completes the sentence "the template ...".
    TemplateBroken {
        template: TemplateId,
        pid: u32,
        why: String,
    },
    /// `how` describes the exit for the log.
    TemplateExited {
        template: TemplateId,
        how: String,
        report: Option<PathBuf>,
    },
}

/// How a server got its process.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The process runs the server's program.
    Program,
    /// The process is loading the code, and will become a template.
    Template,
    /// The process is a copy of a template.
    Copy,
}

/// How the process of a server ended.
pub(crate) struct Exited {
    pub(crate) process: Arc<ProcessInfo>,
    pub(crate) status: Status,
    pub(crate) ending: Ending,
    pub(crate) report: Option<PathBuf>,
}

/// What the supervisor needs to know until its next report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SupervisorView {
    /// The deadline for the next report. The control thread is woken whenever this changes.
    pub(crate) deadline: Option<Moment>,
    /// Whether `--max-memory` applies.
    pub(crate) limits_memory: bool,
}

impl Servers {
    /// Applies the supervisor's observations in order, lets the fleet do what is due, and returns all tasks that are
    /// waiting.
    pub(crate) fn report(&self, events: Vec<ServerEvent>) -> (Vec<Task>, SupervisorView) {
        self.update(|state| {
            for event in events {
                state.on_server_event(event);
            }
            state.replace_retiring();
            state.avoid_crashed();
            state.close_old_spares();
            // Recount, because the count is stored in the first position, and a reload with `--preload` replaces that
            // position.
            state.count_stuck();
            state.change_fleet(Fleet::on_tick);
            let view = SupervisorView {
                deadline: state.fleet().next_deadline(),
                limits_memory: state.memory_limit().is_some(),
            };
            (std::mem::take(state.tasks()), view)
        })
    }
}

impl State {
    fn on_server_event(&mut self, event: ServerEvent) {
        match event {
            ServerEvent::LastLine(line) => self.attempt.last_line = line,
            ServerEvent::Started(id, process, origin) => self.on_started(id, process, origin),
            ServerEvent::NotStarted {
                id,
                why,
                is_being_written,
            } => self.on_not_started(id, why, is_being_written),
            ServerEvent::FileChanged { latest } => self.on_file_changed(latest),
            ServerEvent::ProgramOpened(id, program) => self.on_program_opened(id, program),
            ServerEvent::ProgramLost(id, why) => self.on_program_lost(id, &why),
            ServerEvent::Listed(id, list) => self.on_listed(id, list),
            ServerEvent::Works { id, connection, bytes } => self.on_accept_test_passed(id, connection, bytes),
            ServerEvent::Measured { id, bytes } => {
                if self.memory_limit().is_some_and(|limit| bytes > limit) {
                    self.on_symptom(id, Symptom::Grown { bytes });
                }
            }
            ServerEvent::Symptom(id, symptom) => self.on_symptom(id, symptom),
            ServerEvent::StacksRead(diagnosis, report) => self.conclude(*diagnosis, report.as_deref()),
            ServerEvent::ConnectionClosed(connection) => self.on_connection_closed(&connection),
            ServerEvent::ConnectionOverdue(connection) => self.on_connection_overdue(&connection),
            ServerEvent::Debugged(id) => _ = self.on_event(id, Event::Debugged),
            ServerEvent::Gone(id) => _ = self.on_event(id, Event::Failed),
            ServerEvent::NeverAccepted => self.attempt.has_never_accepted = true,
            ServerEvent::Exited(id, exited) => self.on_exited(id, &exited),
            ServerEvent::TemplateLoaded { id, fitness } => self.on_template_loaded(id, fitness),
            ServerEvent::NoTemplate(id) => self.on_no_template(id),
            ServerEvent::TemplateDeclined(id) => self.on_template_declined(id),
            ServerEvent::TemplateBroken { template, pid, why } => self.on_template_broken(template, pid, &why),
            ServerEvent::TemplateExited { template, how, report } => {
                self.on_template_exited(template, how, report.as_deref());
            }
        }
    }

    fn memory_limit(&self) -> Option<u64> {
        self.wanted.as_ref()?.server_settings().max_memory
    }

    fn close_old_spares(&mut self) {
        for entry in self.entries.values_mut() {
            entry.spare.take_if(|(_, since)| self.now.since(*since) >= SPARE_MAX);
        }
    }

    fn on_started(&mut self, id: ServerId, process: Arc<ProcessInfo>, origin: Origin) {
        if origin == Origin::Copy {
            self.change_fleet(|fleet, _, _| fleet.on_copied(id));
        }
        if origin != Origin::Template {
            self.history.on_start();
        }
        self.attempt.is_announced = false;
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.process = Some(process);
        }
    }

    fn on_not_started(&mut self, id: ServerId, why: String, is_being_written: bool) {
        // If the server has been replaced since its task was queued, the failure does not matter, and a task to stop it
        // is on its way.
        if !self.fleet().position(id).is_starting(id) {
            return;
        }
        if is_being_written && self.fleet().is_only_attempt(id) {
            // A final write through a memory mapping is not detected as a file change, so retry without waiting for a
            // change.
            self.restart(self.fleet().policy(), SETTLED_AFTER);
        } else {
            self.on_symptom(id, Symptom::NotStarted(why));
        }
    }

    fn on_accept_test_passed(&mut self, id: ServerId, connection: Option<OwnedFd>, bytes: u64) {
        let is_starting = self.fleet().position(id).is_starting(id);
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let address = entry.server.address();
        if address.is_some() {
            // Some servers ban hosts that connect and send nothing, so the next Hit uses the accept test's connection.
            entry.spare = connection.map(|connection| (connection, self.now));
        }
        let shown_pid = if self.context.processes > 1 { entry.pid() } else { 0 };
        let name = diagnosis::name(address, shown_pid);
        let memory_limit = entry.server.server_settings().max_memory;
        if is_starting {
            self.check_size_at_start(bytes, memory_limit);
        }
        if self.on_event(id, Event::Works) {
            self.log(LogLine::Info(format!("{name} works")));
            self.check_start_time(id);
            if self.fleet().is_renewed() && std::mem::take(&mut self.attempt.is_awaited) {
                self.log(LogLine::Foreground("the new code works".to_owned()));
            }
        }
    }

    /// Remembers whether a new server already exceeds `--max-memory`, and logs that when it first happens.
    fn check_size_at_start(&mut self, bytes: u64, limit: Option<u64>) {
        let Some(limit) = limit.filter(|limit| bytes > *limit) else {
            self.oversize = None;
            return;
        };
        let name = self.context.spelling.name("max_memory");
        let text = format!(
            "a new server already has more than {name} ({}), so each one is replaced after its first Hit; raise the limit",
            size(limit)
        );
        if self.oversize.as_ref() != Some(&text) {
            self.log(LogLine::Warning(format!("{text} above {}", size(bytes))));
        }
        self.oversize = Some(text);
    }

    /// Warns if the first caller of a sleeping pool would give up before its server works.
    fn check_start_time(&mut self, id: ServerId) {
        let took = self.fleet().position(id).start_time();
        let may_all_sleep = self.demand().is_some_and(|demand| demand.minimum == 0);
        if let Some(wait) = self.context.client_wait
            && may_all_sleep
            && took > wait
        {
            let text = format!(
                "the server needs {} to start, and clients wait only {}, so the first caller of a sleeping pool gets no slot; raise \
                 --wait, or use --min-processes 1",
                span(took),
                span(wait)
            );
            self.advise_once(Advice::SlowWake, text);
        }
    }

    fn on_exited(&mut self, id: ServerId, exited: &Exited) {
        let Exited { status, ending, .. } = *exited;
        let report = exited.report.as_deref();
        self.history.on_end(self.now, &exited.process, status, ending, report);
        let symptom = match ending {
            Ending::TooLarge(excess) => Symptom::TooLarge { limit: excess.limit() },
            _ => Symptom::Exited(status),
        };
        self.on_symptom(id, symptom);
    }
}
