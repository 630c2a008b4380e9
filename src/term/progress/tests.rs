use std::io;
use std::sync::{Arc, Mutex};

use indicatif::TermLike;

use super::*;

const ROWS: u16 = 3;
const COLUMNS: u16 = 100;

/// An in-memory screen. indicatif has one too, but enabling that feature would make `cargo test` recompile zhit.
#[derive(Clone, Debug, Default)]
struct Screen(Arc<Mutex<String>>);

impl Screen {
    fn contents(&self) -> String {
        let [rows, columns] = [ROWS, COLUMNS].map(|size| size.try_into().expect("a size above 0"));
        let mut terminal = vt100::Parser::new(rows, columns, 0);
        terminal.process(self.0.lock().expect("a lock").as_bytes());
        terminal.screen().contents().trim_end().to_owned()
    }

    fn move_cursor(&self, steps: usize, direction: char) -> io::Result<()> {
        self.write_str(&format!("\x1b[{direction}").repeat(steps))
    }
}

impl TermLike for Screen {
    fn width(&self) -> u16 {
        COLUMNS
    }

    fn move_cursor_up(&self, steps: usize) -> io::Result<()> {
        self.move_cursor(steps, 'A')
    }

    fn move_cursor_down(&self, steps: usize) -> io::Result<()> {
        self.move_cursor(steps, 'B')
    }

    fn move_cursor_right(&self, steps: usize) -> io::Result<()> {
        self.move_cursor(steps, 'C')
    }

    fn move_cursor_left(&self, steps: usize) -> io::Result<()> {
        self.move_cursor(steps, 'D')
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.write_str(&format!("{text}\r\n"))
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.0.lock().expect("a lock").push_str(text);
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        self.write_str("\r\x1b[2K")
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

fn millis(millis: u64) -> Moment {
    Moment::from_micros(millis * 1000)
}

/// A bar, and a screen in memory.
fn bar(progress: Progress, shares_stdout: bool) -> (Bar, Screen) {
    let line = Screen::default();
    let target = ProgressDrawTarget::term_like(Box::new(line.clone()));
    let location = BarLocation::Screen(new_bar("client", target));
    (Bar::at(location, progress, millis(0), shares_stdout, || true), line)
}

#[test]
fn the_bar_appears_after_a_second_and_disappears_at_the_end() {
    let (mut bar, line) = bar(Progress::Auto, true);
    bar.sent(3 << 20);
    bar.tick(millis(999));
    assert_eq!(line.contents(), "");
    assert_eq!(bar.next_deadline(), Some(millis(1000)));
    bar.tick(millis(1000));
    assert!(
        line.contents().ends_with("sent 3.00 MiB  received 0 B"),
        "{}",
        line.contents()
    );
    bar.work(Some(&message::Progress {
        done: 30,
        total: 50,
        note: "page\n30".to_owned(),
    }));
    bar.tick(millis(1099));
    assert!(line.contents().contains("sent"), "at most ten times a second");
    bar.tick(millis(1100));
    let text = line.contents();
    assert!(
        text.contains("[==================>") && text.contains(" 60% "),
        "{text}"
    );
    assert!(text.ends_with("30 of 50  page\\n30"), "{text}");
    bar.finish();
    assert_eq!(line.contents(), "");
    bar.tick(millis(9000));
    assert_eq!((line.contents(), bar.next_deadline()), (String::new(), None));
}

#[test]
fn with_always_the_bar_appears_at_once() {
    let (mut bar, line) = bar(Progress::Always, true);
    bar.tick(millis(0));
    assert!(line.contents().contains("sent"));
}

#[test]
fn the_bar_hides_for_output_and_waits_for_its_newline() {
    let (mut bar, line) = bar(Progress::Auto, true);
    bar.tick(millis(1000));
    assert_eq!(bar.with_hidden(Output::Stdout, b"Wor", || line.contents()), "");
    bar.tick(millis(1500));
    assert_eq!(line.contents(), "", "the bar overwrites an unfinished line");
    bar.with_hidden(Output::Stdout, b"ld\n", || ());
    bar.tick(millis(2000));
    assert!(line.contents().contains("sent"));
}

#[test]
fn replies_to_a_file_do_not_hide_the_bar() {
    let (mut bar, line) = bar(Progress::Auto, false);
    bar.tick(millis(1000));
    assert!(
        bar.with_hidden(Output::Stdout, b"Wor", || line.contents())
            .contains("sent")
    );
    assert_eq!(bar.with_hidden(Output::Stderr, b"note\n", || line.contents()), "");
}

#[test]
fn the_reason_for_a_wait_appears_after_two_seconds_and_changes() {
    let (mut bar, line) = bar(Progress::Auto, true);
    bar.wait_for(|| Some("waiting: 3 before".to_owned()));
    bar.tick(millis(1999));
    assert_eq!(line.contents(), "");
    for (at, text) in [(2000, "waiting: 3 before"), (2100, "waiting: 2 before")] {
        bar.wait_for(|| Some(text.to_owned()));
        bar.tick(millis(at));
        assert_eq!(line.contents(), format!("client  {text}"));
    }
    bar.wait_for(|| None);
    bar.tick(millis(2200));
    assert!(line.contents().contains("sent"), "the bar of the transfer");
}

#[test]
fn the_bar_shows_how_much_of_the_input_is_done() {
    for (answered, requests, bytes, wanted) in [
        (Some(0), Some(12), None, "] 0%  0 of 12 requests"),
        (Some(3), Some(12), None, "] 25%  30s left  3 of 12 requests"),
        (Some(3), None, Some((50, 100)), "] 50%  10s left  3 requests done"),
        (
            None,
            Some(1),
            Some((20, 100)),
            "] 20%  40s left  sent 20.00 MiB  2.00 MiB/s  received 0 B",
        ),
        (Some(1), None, None, "s  1 request done  sent 20.00 MiB  received 0 B"),
    ] {
        let (mut bar, line) = bar(Progress::Auto, true);
        bar.sent(20 << 20);
        let mut extent = Extent {
            answered,
            requests,
            bytes,
            is_idle: false,
        };
        bar.extent(extent);
        bar.tick(millis(10_000));
        assert!(line.contents().ends_with(wanted), "{}", line.contents());
        extent.is_idle = true;
        bar.extent(extent);
        bar.tick(millis(11_000));
        assert_eq!(line.contents(), "");
    }
}

#[test]
fn a_step_replaces_the_bar_which_returns_below_it() {
    let (mut bar, screen) = bar(Progress::Auto, true);
    bar.wait_for(|| Some("waiting for a slot".to_owned()));
    bar.tick(millis(2000));
    hide_current_bar();
    screen.write_line("* step").unwrap();
    bar.set_obstacle(Some("cannot reach beta".to_owned()));
    bar.tick(millis(2100));
    assert_eq!(
        screen.contents(),
        "* step\nclient  cannot reach beta; waiting for a slot"
    );
}
