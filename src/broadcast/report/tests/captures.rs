//! The output in the man page must be the real output.

use zhit_core::broadcast::coordinator::{Action, Phase};
use zhit_core::broadcast::testing::{answer, at, condition, config, gone, receipt, roster};
use zhit_core::protocol::Message;
use zhit_core::protocol::message::{Fate, Ran};

use super::super::{Coordinator, Ending, Report, ReportFormat, ReportText, Screen, Status};
use crate::broadcast::unfinished::still_running;

const MANUAL: &str = include_str!("../../../../man/source/output/broadcast.txt");

/// A broadcast to alpha, beta and gamma, and what a terminal shows of it: stdout and stderr together.
struct Terminal {
    coordinator: Coordinator,
    report: Report<'static>,
    out: Vec<Action>,
    pending: ReportText,
    text: String,
}

impl Terminal {
    fn new(command: &str, folded: bool) -> Self {
        Self {
            coordinator: Coordinator::new(at(0), config(&["alpha", "beta", "gamma"])),
            report: super::report(ReportFormat::Text, folded, Screen::PLAIN),
            out: Vec::new(),
            pending: ReportText::default(),
            text: format!("$ zhit broadcast {command}\n"),
        }
    }

    fn receive(&mut self, millis: u64, host: usize, message: Message) {
        self.coordinator.on_message(at(millis), host, message, &mut self.out);
        self.show(millis);
    }

    fn show(&mut self, millis: u64) {
        for action in std::mem::take(&mut self.out) {
            if let Action::Settled(index) = action {
                let recipient = &self.coordinator.recipients()[index];
                self.report.settled(at(millis), recipient, &mut self.pending);
                self.print();
            }
        }
    }

    fn print(&mut self) {
        let ReportText { out, err } = std::mem::take(&mut self.pending);
        self.text += &String::from_utf8(out).unwrap();
        self.text += &err;
    }

    fn assert_in_manual(mut self, millis: u64) {
        assert_eq!(self.coordinator.phase(), Phase::Closed);
        self.pending
            .err
            .extend(still_running(&self.coordinator, self.report.folder));
        self.report.closed(
            at(millis),
            &self.coordinator,
            Ending {
                has_failed: true,
                omitted: &crate::omitted::Omitted::default(),
            },
            &mut self.pending,
        );
        self.print();
        let mut parts = MANUAL.split("\n\n").map(str::trim_end);
        assert!(parts.any(|part| part.ends_with(self.text.trim_end())), "{}", self.text);
    }
}

#[test]
fn the_man_page_shows_the_output_of_a_folded_broadcast() {
    let mut terminal = Terminal::new("--fold version", true);
    for host in 0..3 {
        terminal.receive(10, host, roster(100));
    }
    for host in 0..3 {
        for number in 1..=100 {
            let message = match (host, number) {
                (2, 61) => answer(61, Status::Exit(1), "no such file", ""),
                (2, _) => answer(number, Status::Ok, "", "1.4.1\n"),
                _ => answer(number, Status::Ok, "", "1.4.2\n"),
            };
            terminal.receive(200, host, message);
        }
    }
    terminal.assert_in_manual(210);
}

#[test]
fn the_man_page_shows_the_output_of_a_broadcast_with_faults() {
    let mut terminal = Terminal::new("reload", false);
    for host in 0..2 {
        terminal.receive(0, host, roster(3));
    }
    let why = "its broker has not answered alpha for 9.0s".to_owned();
    terminal
        .coordinator
        .on_host_unreachable(at(0), 2, why, &mut terminal.out);
    terminal.show(0);
    terminal.receive(100, 0, answer(1, Status::Ok, "", "reloaded\n"));
    terminal.receive(100, 1, answer(1, Status::Ok, "", "reloaded\n"));
    terminal.receive(100, 1, receipt(2));
    terminal.receive(120, 0, answer(2, Status::Exit(3), "no such table", ""));
    terminal.receive(300, 0, gone(3, Fate::Died, 100, Ran::Begun));
    terminal.receive(400, 1, gone(3, Fate::Left, 200, Ran::NotBegun));
    // Time passes, and the last worker sends nothing more.
    for millis in (500..5200).step_by(100) {
        terminal.coordinator.on_tick(at(millis), &mut terminal.out);
        terminal.receive(millis, 1, condition(2, 0, 0));
    }
    terminal.receive(5200, 1, condition(2, 5100, 5200));
    terminal.assert_in_manual(5200);
}
