//! Shows the outermost frames of a stack that has overflowed. They name the code that began the recursion, whereas the
//! innermost frames only repeat it. Pure.

/// How many frames to show.
const FRAMES: usize = 20;

/// Separates the usual stacks from the outermost frames in gdb's output.
const MARK: &str = "zhit: outermost frames";

/// The commands that make gdb add these frames. They take seconds, because gdb has to unwind the whole stack.
pub(super) fn gdb_commands() -> [String; 2] {
    [
        format!("echo {MARK}\\n"),
        format!("thread apply all backtrace -{FRAMES}"),
    ]
}

/// Replaces the output of [`gdb_commands`] with a first paragraph about the deepest stack.
pub(super) fn put_outermost_first(output: String) -> String {
    let Some((stacks, outermost)) = output.split_once(MARK) else {
        return output;
    };
    let number = |line: &str| line.strip_prefix('#')?.split(' ').next()?.parse::<u64>().ok();
    let frames_of = |stack| {
        // If a stack was too large for its snapshot, gdb's remark shows that these frames are not the outermost.
        str::lines(stack)
            .filter(|line| number(line).is_some() || line.starts_with("Backtrace stopped"))
            .collect::<Vec<_>>()
    };
    let depth = |frames: &Vec<&str>| frames.iter().rev().find_map(|line| number(line));
    match outermost.split("\n\n").map(frames_of).max_by_key(depth) {
        Some(frames) if !frames.is_empty() => {
            let frames = frames.join("\n");
            format!("The outermost frames of the stack that overflowed:\n{frames}\n\n{stacks}")
        }
        _ => stacks.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_deepest_stack_is_shown_again() {
        let stacks = "Thread 1:\n#0  poll ()\n\nThread 2:\n#0  parse ()\n";
        let outermost = "\nThread 2:\n#998 parse ()\n#999 render ()\n\nThread 1:\n#0  poll ()\n[Inferior 1 detached]\n";
        assert_eq!(
            put_outermost_first(format!("{stacks}{MARK}\n{outermost}")),
            format!("The outermost frames of the stack that overflowed:\n#998 parse ()\n#999 render ()\n\n{stacks}")
        );
        assert_eq!(
            put_outermost_first(format!("{stacks}{MARK}\n")),
            stacks,
            "gdb ran out of time"
        );
    }
}
