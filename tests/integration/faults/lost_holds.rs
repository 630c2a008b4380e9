//! When the Hit of `zhit client --hold` ends first, the client stops the command's work, and spares its daemons.

use rustix::process::Signal;
use support::host::{Host, Process, eventually, signal};
use zhit::os::family::is_alive;

/// Creates the script `work NAME`, which writes its pid to that file and never ends. It closes the client's pipes.
const WORK: &str = "echo 'echo $$ >$ROOM/$1; exec sleep 1000 >/dev/null 2>&1' >$ROOM/work";

fn hold(host: &Host, script: &str) -> Process {
    let script = format!("{WORK}; {script}");
    host.patient_client(&["--hold", "--", "bash", "-c", &script]).start()
}

fn pid_of(host: &Host, name: &str) -> u32 {
    host.wait_for_file(name).parse().unwrap()
}

fn wait_for_end(pid: u32) {
    eventually("the end of the command's program", || (!is_alive(pid)).then_some(()));
}

/// Checks that nothing has sent the process SIGTERM: it would not stop any more.
fn assert_spared(pid: u32) {
    signal(pid, Signal::STOP);
    eventually("a process that is still there to stop", || {
        zhit::os::Stat::of(pid).filter(|stat| stat.state == 'T')
    });
}

#[test]
fn a_lost_hit_stops_the_programs_of_a_script_but_not_its_daemons() {
    let mut host = Host::serving(1, &[]);
    let script = "ZHIT_KEEP=1 sh $ROOM/work kept & nohup sh $ROOM/work nohup >/dev/null 2>&1 & \
                  set -m; sh $ROOM/work own-group & set +m; \
                  sh $ROOM/work background & sh -c 'sh $ROOM/work grandchild; :'; echo finished";
    let holder = hold(&host, script);
    let programs = ["background", "grandchild"].map(|name| pid_of(&host, name));
    let daemons = ["kept", "nohup", "own-group"].map(|name| pid_of(&host, name));
    host.take_worker().end_by(Signal::KILL);
    holder.wait().code(6).wrote("");
    programs.into_iter().for_each(wait_for_end);
    daemons.into_iter().for_each(assert_spared);
}

#[test]
fn a_closed_hit_stops_the_programs_of_a_script_that_ignores_sighup() {
    let host = Host::serving(1, &[]);
    let holder = hold(
        &host,
        "trap '' HUP; echo $ZHIT_HIT >$ROOM/hit; sh $ROOM/work program; :",
    );
    let program = pid_of(&host, "program");
    host.client(&["--close", &host.wait_for_file("hit")]).run().code(0);
    holder.wait();
    wait_for_end(program);
    host.stop();
}

#[test]
fn a_trap_can_use_the_scripts_programs_and_the_loss_is_reported_meanwhile() {
    let mut host = Host::serving(1, &[]);
    let script = "exec > >(tee $ROOM/log); \
                  trap 'until [ -e $ROOM/go ]; do sleep 0.02; done; echo cleaned; \
                        until [ -s $ROOM/log ]; do sleep 0.02; done; exit' TERM; \
                  sh $ROOM/work program & wait $!";
    let mut holder = hold(&host, script);
    let program = pid_of(&host, "program");
    host.take_worker().end_by(Signal::KILL);
    holder.wait_for_stderr("the Hit was lost");
    host.make_file("go");
    let ended = holder.wait().code(6);
    assert_eq!(ended.stderr.matches("the Hit was lost").count(), 1);
    assert_eq!(host.wait_for_file("log"), "cleaned");
    wait_for_end(program);
}

#[test(wide("real time"))]
fn a_program_that_got_the_signal_from_the_script_finishes_its_clean_up() {
    let mut host = Host::serving(1, &[]);
    let job = "trap 'sleep 1 && echo cleaned >$ROOM/log; exit' TERM; echo >$ROOM/started; while :; do sleep 0.02; done";
    std::fs::write(host.room().join("job"), job).unwrap();
    let holder = hold(&host, "trap 'kill $!; exit' TERM; sh $ROOM/job & wait");
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait().code(6);
    assert_eq!(std::fs::read_to_string(host.room().join("log")).unwrap(), "cleaned\n");
}

/// The program handles SIGTERM, so the client waits in case the script has forwarded it.
#[test]
fn signals_to_the_client_do_not_leave_a_program_behind_during_the_wait() {
    let mut host = Host::serving(1, &[]);
    let job = "trap exit TERM; echo $$ >$ROOM/program; while :; do sleep 0.02; done";
    std::fs::write(host.room().join("job"), job).unwrap();
    let script = "trap exit TERM; echo $$ >$ROOM/script; sh $ROOM/job >/dev/null 2>&1 & wait";
    let holder = hold(&host, script);
    let (script, program) = (pid_of(&host, "script"), pid_of(&host, "program"));
    host.take_worker().end_by(Signal::KILL);
    eventually("the reaping of the script", || {
        zhit::os::Stat::of(script).is_none().then_some(())
    });
    // These are two different signals, because the kernel would merge equal ones.
    signal(holder.pid(), Signal::TERM);
    signal(holder.pid(), Signal::INT);
    wait_for_end(program);
    holder.wait();
}

/// The logger writes only after the shell has exited and its other program was stopped.
#[test(wide("real time"))]
fn a_logger_can_write_the_last_lines_of_a_trap() {
    let mut host = Host::serving(1, &[]);
    let script = "exec > >(read -r line; read -r _; echo $line >$ROOM/log); trap 'echo cleaned; exit' TERM; \
                  sh -c 'echo >$ROOM/started; exec sleep 1000' & wait $!";
    let holder = hold(&host, script);
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait().code(6);
    assert_eq!(host.wait_for_file("log"), "cleaned");
}

/// A shell runs no trap until its foreground program has exited. This one starts its child after the Hit was lost.
#[test(wide("real time"))]
fn a_program_that_keeps_the_trap_from_running_is_stopped_with_its_new_child() {
    let mut host = Host::serving(1, &[]);
    let script = "trap 'echo cleaned; exit' TERM; \
                  sh -c 'echo >$ROOM/started; until [ -e $ROOM/go ]; do sleep 0.02; done; sh $ROOM/work late; :'";
    let mut holder = hold(&host, script);
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait_for_stderr("the Hit was lost");
    host.make_file("go");
    let late = pid_of(&host, "late");
    holder.wait().code(6).wrote("cleaned\n");
    wait_for_end(late);
}

#[test]
fn a_normal_exit_and_a_forwarded_signal_leave_the_scripts_programs_alone() {
    let host = Host::serving(1, &[]);
    hold(
        &host,
        "sh $ROOM/work first & until [ -s $ROOM/first ]; do sleep 0.02; done",
    )
    .wait()
    .code(0);
    assert_spared(pid_of(&host, "first"));
    let holder = hold(&host, "sh $ROOM/work second; :");
    let second = pid_of(&host, "second");
    holder.end_by(Signal::TERM);
    assert_spared(second);
}

/// Writes a row, and never finishes.
const EXPORT: &str = "sh -c 'echo row; exec sleep 1000'";

/// Writes the script `load`, which saves its pid after the first row, and commits at the end of its input.
fn write_loader(host: &Host, prelude: &str) {
    let load = "read -r row; echo $$ >$ROOM/loader; while read -r row; do :; done; echo >$ROOM/committed";
    std::fs::write(host.room().join("load"), [prelude, load].join("\n")).unwrap();
}

/// Ends the Hit of a script while its loader runs. Returns whether the loader has committed.
fn commits(script: &str, loaders_prelude: &str) -> bool {
    let host = Host::serving(1, &[]);
    write_loader(&host, loaders_prelude);
    let holder = hold(&host, &format!("echo $ZHIT_HIT >$ROOM/hit; {script}"));
    let loader = pid_of(&host, "loader");
    host.client(&["--close", &host.wait_for_file("hit")]).run().code(0);
    holder.wait();
    wait_for_end(loader);
    host.room().join("committed").exists()
}

#[test]
fn a_loader_under_timeout_is_stopped_with_its_writer() {
    for script in [
        format!("{EXPORT} | timeout 1000 sh $ROOM/load; :"),
        format!("{EXPORT} | timeout 1000 cat | timeout 1000 sh $ROOM/load; :"),
        "exec 3> >(timeout 1000 sh $ROOM/load); echo row >&3; sleep 1000 3>&-; :".to_owned(),
    ] {
        assert!(!commits(&script, ""), "{script}");
    }
}

/// During this loop, the named pipe is the shell's own stdout.
const LOOP_INTO_NAMED_PIPE: &str = "for row in 1 2; do echo $row; sleep 1000; done >$ROOM/rows";

#[test]
fn a_loader_behind_a_named_pipe_is_stopped_with_the_loop_that_feeds_it() {
    for wrapper in ["", "timeout 1000"] {
        let script = format!("mkfifo $ROOM/rows; {wrapper} sh $ROOM/load <$ROOM/rows & {LOOP_INTO_NAMED_PIPE}");
        assert!(!commits(&script, ""), "{script}");
    }
}

/// The reference states this limit, which lets a logger write the last lines.
#[test]
fn the_reader_of_a_named_pipe_that_also_gets_stderr_sees_the_end_of_its_input() {
    let script = format!("mkfifo $ROOM/rows; sh $ROOM/load <$ROOM/rows & {LOOP_INTO_NAMED_PIPE} 2>&1");
    assert!(commits(&script, ""));
}

/// Loses the Hit of a script once it has created `started`, and then creates `go`. Returns what `output` contains in
/// the end.
fn output_after_loss(script: &str) -> String {
    let mut host = Host::serving(1, &[]);
    let mut holder = hold(&host, script);
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait_for_stderr("the Hit was lost");
    host.make_file("go");
    holder.wait().code(6);
    std::fs::read_to_string(host.room().join("output")).unwrap_or_default()
}

/// Writes nothing until its input ends, as a compressor does.
const SORT: &str = "sh -c 'read -r row; echo >$ROOM/started; sort' >$ROOM/output";

/// Writes its last row after the loss.
const SLOW_EXPORT: &str = "{ echo head; until [ -e $ROOM/go ]; do sleep 0.02; done; echo row; }";

#[test]
fn a_script_with_a_trap_finishes_its_running_pipeline() {
    let script = format!("trap 'is_stopping=1' TERM; {SLOW_EXPORT} | {SORT}");
    assert_eq!(output_after_loss(&script), "row\n");
}

#[test]
fn a_trap_can_close_a_pipe_and_wait_for_its_reader() {
    let script = format!(
        "exec 3> >({SORT}); reader=$!; trap 'echo row >&3; exec 3>&-; wait $reader; exit' TERM; \
         echo head >&3; while :; do sleep 0.02; done"
    );
    assert_eq!(output_after_loss(&script), "row\n");
}

#[test(wide("real time"))]
fn a_script_that_ignores_sigterm_finishes_its_running_pipeline() {
    let script = format!("trap '' TERM; {SLOW_EXPORT} | env --default-signal {SORT}");
    assert_eq!(output_after_loss(&script), "row\n");
}

/// The script does not stop the pipeline, so the client does that after the script has exited.
#[test]
fn a_pipeline_that_a_trap_leaves_behind_is_stopped_as_a_whole() {
    let script = format!("trap exit TERM; {EXPORT} | timeout 1000 sh $ROOM/load & wait");
    assert!(!commits(&script, ""));
}

/// The reference states these limits. They also show that the loader of these tests can commit.
#[test(wide("real time"))]
fn a_loader_that_escapes_or_outlasts_the_signal_sees_the_end_of_its_input() {
    for (wrapper, prelude) in [("setsid", ""), ("nohup", ""), ("ZHIT_KEEP=1", ""), ("", "trap '' TERM")] {
        let script = format!("{EXPORT} | {wrapper} sh $ROOM/load; :");
        assert!(commits(&script, prelude), "{wrapper}{prelude}");
    }
}

#[test]
fn a_loader_whose_input_is_complete_finishes_before_the_trap() {
    let mut host = Host::serving(1, &[]);
    write_loader(&host, "echo >$ROOM/started; until [ -e $ROOM/go ]; do sleep 0.02; done");
    let mut holder = hold(&host, "trap exit TERM; exec < <(echo row); wait $!; sh $ROOM/load; :");
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait_for_stderr("the Hit was lost");
    host.make_file("go");
    holder.wait().code(6);
    assert!(host.room().join("committed").exists());
}

/// If this pipeline's reader waited as long as a logger does, it would see the last row.
const LOAD_OF_LONG_CLEAN_UP: &str = "sh -c \"trap 'sleep 8; echo late; exit' TERM; \
                                     echo head; while :; do sleep 0.02; done\" 2>/dev/null | \
                                     sh -c 'read -r row; echo >$ROOM/started; exec cat' >$ROOM/output";

#[test(wide("real time"))]
fn a_loader_does_not_wait_for_a_long_clean_up() {
    assert_eq!(output_after_loss(&format!("{LOAD_OF_LONG_CLEAN_UP}; :")), "");
}

/// The outer subshell survives, so it reaps the pipeline's shell at once, as systemd or tini would reap an orphan.
#[test(wide("real time"))]
fn a_loader_whose_shell_is_gone_does_not_wait_for_a_long_clean_up() {
    let script = format!("(trap '' TERM; (trap - TERM; {LOAD_OF_LONG_CLEAN_UP}; :); :); :");
    assert_eq!(output_after_loss(&script), "");
}

#[test(wide("real time"))]
fn loggers_and_readers_in_another_group_wait_for_a_long_clean_up() {
    let job = "trap 'sleep 2; echo cleaned; exit' TERM; echo head; while :; do sleep 0.02; done";
    for readers in ["2>&1 | cat |", "2>/dev/null | timeout 1000"] {
        let logger = "sh -c 'read -r row; echo >$ROOM/started; exec cat' >$ROOM/output";
        let output = output_after_loss(&format!("sh -c \"{job}\" {readers} {logger}; :"));
        assert!(output.ends_with("cleaned\n"), "{readers}: {output}");
    }
}

#[test]
fn a_job_can_close_the_pipe_to_its_own_child_in_another_group() {
    let job = format!(
        "exec 3> >(exec timeout 1000 {SORT}); reader=$!; \
         trap 'echo row >&3; exec 3>&-; wait $reader; exit' TERM; \
         echo head >&3; while :; do sleep 0.02; done"
    );
    let mut host = Host::serving(1, &[]);
    std::fs::write(host.room().join("job"), job).unwrap();
    let holder = hold(&host, "bash $ROOM/job; :");
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::KILL);
    holder.wait().code(6);
    assert_eq!(host.wait_for_file("output"), "row");
}

/// Its clean-up writes a line only after a delay, in which a signal would end its readers.
const CAREFUL_JOB: &str = "trap 'sleep 0.3; echo cleaned; echo >$ROOM/cleaned; exit' TERM; \
                           until [ -e $ROOM/log ]; do sleep 0.02; done; \
                           echo >$ROOM/started; while :; do sleep 0.02; done";

#[test]
fn a_clean_up_keeps_its_readers_and_its_last_line_is_logged() {
    for readers in ["tee $ROOM/log", "sed -u s/x/y/ | timeout 1000 tee $ROOM/log"] {
        let mut host = Host::serving(1, &[]);
        std::fs::write(host.room().join("job"), CAREFUL_JOB).unwrap();
        let holder = hold(&host, &format!("sh $ROOM/job 2>&1 | {readers}; :"));
        host.wait_for_file("started");
        host.take_worker().end_by(Signal::KILL);
        assert!(holder.wait().code(6).text().ends_with("cleaned\n"), "{readers}");
        assert!(host.room().join("cleaned").exists(), "{readers}");
    }
}

#[test]
fn a_loader_that_starts_during_its_writers_clean_up_is_stopped_too() {
    let mut host = Host::serving(1, &[]);
    write_loader(&host, "");
    let job = "trap 'echo row; echo >$ROOM/stopping; until [ -s $ROOM/loader ]; do sleep 0.02; done; exit' TERM; \
               echo >$ROOM/started; while :; do sleep 0.02; done";
    std::fs::write(host.room().join("job"), job).unwrap();
    let script = "sh $ROOM/job 2>&1 | sh -c 'echo >$ROOM/waits; \
                  until [ -e $ROOM/stopping ]; do sleep 0.02; done; sh $ROOM/load; :'; :";
    let holder = hold(&host, script);
    host.wait_for_file("started");
    host.wait_for_file("waits");
    host.take_worker().end_by(Signal::KILL);
    holder.wait().code(6);
    wait_for_end(pid_of(&host, "loader"));
    assert!(!host.room().join("committed").exists());
}
