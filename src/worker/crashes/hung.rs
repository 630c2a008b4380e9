//! Moves the stacks of hung threads to the front of a report, and labels them. Pure.
//!
//! A debugger lists the threads in its own order, and a core file starts with whichever thread received zhit's SIGABRT.
//! Both usually put an idle main thread first.

use std::collections::BTreeSet;

use zhit_core::protocol::SlotId;

/// Where a process hangs.
#[derive(Debug, Default)]
pub(crate) struct Hang {
    /// The slots whose current Hits have missed a deadline. Each Hit's claim adds and removes its own.
    pub(crate) overdue_slots: BTreeSet<u32>,
    /// Looked up while the process was still running, because a core file has no thread names.
    pub(super) threads: Vec<HungThread>,
}

/// The thread that serves a hung Hit. The two debuggers identify it differently.
#[derive(Clone, Copy, Debug)]
pub(super) struct HungThread {
    pub(super) slot: SlotId,
    /// Its `pthread_t`, which gdb shows; 0 if unknown.
    pub(super) address: u64,
    /// The kernel's id for it, which both show.
    pub(super) id: Option<u32>,
}

impl HungThread {
    /// Whether this line begins its stack.
    fn has_heading(&self, line: &str) -> bool {
        // After a hang, a slot may have a second thread with the same name, so prefer the address.
        if self.address > 0 && line.contains(" (Thread 0x") {
            return line.contains(&format!(" (Thread {:#x} ", self.address));
        }
        self.id
            .is_some_and(|id| line.contains(&format!("(LWP {id})")) || line.trim_end() == format!("TID {id}:"))
    }
}

/// Whether this line begins the stack of a thread, in the output of gdb or eu-stack.
fn is_heading(line: &str) -> bool {
    let rest = line.strip_prefix("Thread ").or_else(|| line.strip_prefix("TID "));
    rest.is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
}

/// Cuts the stacks of these threads out of a debugger's output, and puts them before the rest. Returns `None` if it
/// contains none of them.
pub(super) fn put_first(stacks: &str, threads: &[HungThread]) -> Option<String> {
    let (mut first, mut rest) = (String::new(), String::new());
    let mut lines = stacks.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        let Some(thread) = threads
            .iter()
            .find(|thread| is_heading(line) && thread.has_heading(line))
        else {
            rest += line;
            continue;
        };
        first.extend(["The hung thread of slot ", &thread.slot.to_string(), ":\n", line]);
        // gdb's last stack is followed directly by a line such as "[Inferior 1 (process 7) detached]".
        while let Some(frame) = lines.next_if(|line| !is_heading(line) && !line.starts_with('[')) {
            first += frame;
        }
        if !first.ends_with("\n\n") {
            first.push('\n');
        }
    }
    (!first.is_empty()).then(|| first + &rest)
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::WorkerId;

    use super::*;

    fn thread(address: u64, id: Option<u32>) -> [HungThread; 1] {
        let slot = SlotId {
            worker: WorkerId(1),
            number: 2,
        };
        [HungThread { slot, address, id }]
    }

    #[test]
    fn the_hung_thread_comes_first_in_the_output_of_gdb() {
        let start = "Program terminated with signal SIGABRT\n\nThread 1 (Thread 0x7f10 (LWP 70)):\n#0  poll ()\n\n";
        let hung = "Thread 2 (Thread 0x7f1 (LWP 7)):\n#0  usleep ()\n#1  work ()\n";
        let end = "[Inferior 1 (process 70) detached]\n";
        let stacks = format!("{start}{hung}{end}");
        let expected = format!("The hung thread of slot w1/2:\n{hung}\n{start}{end}");
        for known in [thread(0x7f1, None), thread(0, Some(7)), thread(0x7f1, Some(70))] {
            assert_eq!(put_first(&stacks, &known).as_ref(), Some(&expected));
        }
        assert_eq!(put_first(&stacks, &thread(0, None)), None);
    }

    #[test]
    fn the_hung_thread_comes_first_in_the_output_of_eu_stack() {
        let stacks = "PID 70 - core\nTID 70:\n#0  0x1 poll\nTID 7:\n#0  0x2 work\nTID 8:\n#0  0x3 read\n";
        let expected = "The hung thread of slot w1/2:\nTID 7:\n#0  0x2 work\n\n\
                        PID 70 - core\nTID 70:\n#0  0x1 poll\nTID 8:\n#0  0x3 read\n";
        assert_eq!(put_first(stacks, &thread(0x7f1, Some(7))).as_deref(), Some(expected));
    }
}
