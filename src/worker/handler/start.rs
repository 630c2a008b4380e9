//! Starts the handler of a single request.

use zhit_core::protocol::Moment;

use super::builtin::BuiltinRun;
use super::process::HandlerProcess;
use super::running::{RequestContext, RunningHandler};
use super::single::SingleRequest;
use crate::layout::Handler;
use crate::worker::ProgramDir;

/// Starts the handler of one request.
///
/// Call this on the slot's thread, because the kernel kills the process when the thread that started it ends.
pub fn start(
    handler: &Handler,
    dir: &ProgramDir,
    context: &RequestContext<'_>,
    now: Moment,
) -> Box<dyn RunningHandler> {
    if let Handler::Builtin(builtin) = handler {
        return Box::new(BuiltinRun::start(*builtin, context, now));
    }
    match HandlerProcess::start(handler, dir, context, now) {
        Ok(process) => Box::new(SingleRequest::new(process, context)),
        Err(note) => not_started(note),
    }
}

/// A handler that could not be started. It accepts the request, and fails it with this note in its first turn.
pub fn not_started(note: String) -> Box<dyn RunningHandler> {
    Box::new(BuiltinRun::not_started(note))
}
