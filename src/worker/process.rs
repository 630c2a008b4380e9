//! The facts about one server process that its supervisor, its Hits and its crash reports share. `server` and `crashes`
//! both build on this module, and it uses neither.
//!
//! | module | task |
//! |---|---|
//! | `info` | the record of a process, which owns all the other parts |
//! | `memory` | the memory that the process shares with its worker |
//! | `calls` | reads the method names that the process reports in that memory |
//! | `builds` | the hashes that identify the code of all processes |
//! | `crash` | the fatal signal of a process that is held |
//! | `hang` | the slots and threads that hang |
//! | `debugger` | tracks the debuggers that are attached to the process |
//! | `last_output` | what the process has printed during a Hit |

pub(super) mod builds;
pub(super) mod calls;
pub(super) mod crash;
pub(super) mod debugger;
pub(super) mod hang;
pub(super) mod info;
pub(super) mod last_output;
pub(super) mod memory;
