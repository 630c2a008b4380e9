//! Places the tables on the screen. Pure.

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use zhit_core::text::human::count;

use super::facts::Facts;
use super::filter::Filter;
use super::sections::{Section, SortOrder, sections};
use crate::term::{Cell, Paint, Piece, Screen, Table, fit, pad, paragraph, share, shell, wrap};

/// The minimum width at which Hit ids are shown.
const WITH_IDS: usize = 110;

/// Space between both halves of a wide screen.
const GAP: usize = 5;

/// The minimum width at which requests and waiting clients appear beside pools and hosts. Each half is at least as wide
/// as a standard terminal.
const WIDE: usize = 80 + GAP + WITH_IDS;

/// Problems may take up the screen's height divided by this number, at most.
const LINES_FOR_EACH_TROUBLE: usize = 3;

/// The maximum length of the filter.
const FILTER_MAX: usize = 40;

/// The settings that the user has chosen with the keyboard.
#[derive(Clone, Debug, Default)]
pub(super) struct Choices {
    order: SortOrder,
    filter: String,
    /// Set while the user is typing the filter.
    is_typing: bool,
}

/// How the user ends the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quit {
    /// The user pressed `q`.
    Done,
    /// The user pressed Ctrl-C.
    Interrupted,
}

impl Choices {
    /// Handles a key press. Returns `Some` if the key quits the command.
    pub(super) fn on_key(&mut self, key: KeyEvent) -> Option<Quit> {
        if key.kind == KeyEventKind::Release {
            return None;
        }
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Some(Quit::Interrupted),
            KeyCode::Esc => {
                self.is_typing = false;
                self.filter = String::new();
            }
            KeyCode::Enter => self.is_typing = false,
            KeyCode::Backspace if self.is_typing => _ = self.filter.pop(),
            KeyCode::Char(typed) if self.is_typing => {
                let has_room = self.filter.chars().count() < FILTER_MAX;
                if has_room {
                    self.filter.push(typed);
                }
            }
            KeyCode::Char('q') => return Some(Quit::Done),
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Char('s') => {
                self.order = match self.order {
                    SortOrder::Load => SortOrder::Time,
                    SortOrder::Time => SortOrder::Name,
                    SortOrder::Name => SortOrder::Load,
                }
            }
            _ => {}
        }
        None
    }

    /// The last line of the screen: what the keys do.
    fn help(&self) -> String {
        if self.is_typing {
            return format!("filter: {}_   Enter: keep it   Esc: remove it", self.filter);
        }
        let order = match self.order {
            SortOrder::Load => "by load",
            SortOrder::Time => "by time",
            SortOrder::Name => "by name",
        };
        let filter = if self.filter.is_empty() {
            "/ filter".to_owned()
        } else {
            format!("/ filter: {} (Esc removes it)", self.filter)
        };
        format!("q quit   s sort: {order}   {filter}")
    }
}

/// The first line of the screen.
fn summary(facts: &Facts) -> String {
    let loads = facts.hosts.values().flat_map(|host| host.pools.values());
    let [slots, idle, busy] = loads.fold([0_u64; 3], |sum, load| {
        let all = [load.state.slots, load.state.idle, load.state.busy].map(u64::from);
        [0, 1, 2].map(|at| sum[at] + all[at])
    });
    let waiting: u64 = facts.hosts.values().map(|host| u64::from(host.queued)).sum();
    let asked = facts.hosts.len();
    let mut hosts = count((asked + facts.unasked_hosts) as u64, "host");
    if facts.unasked_hosts > 0 {
        hosts = format!("{asked} of {hosts}");
    }
    let slots = count(slots, "slot");
    format!(
        "{}: {hosts}, {slots}: {idle} idle, {busy} busy; {waiting} waiting",
        facts.title
    )
}

/// The problems that match the filter.
fn troubles<'a>(facts: &'a Facts, choices: &Choices) -> impl Iterator<Item = &'a Cell> + use<'a> {
    let filter = Filter::new(&choices.filter, facts);
    facts.troubles.iter().filter(move |line| filter.has(line.text()))
}

/// Why hosts were not reached, for those whose row is too narrow to say it.
fn cut_off_reasons(facts: &Facts, choices: &Choices, width: usize) -> Vec<Cell> {
    let filter = Filter::new(&choices.filter, facts);
    let names = facts.hosts.keys().map(String::len).max().unwrap_or_default();
    let room = width_of_hosts(width).saturating_sub(names + "  ".len());
    let unreached = facts.hosts.iter().filter(|(_, host)| !host.is_reached);
    let reasons = unreached.filter_map(|(name, host)| {
        let reason = host.problem.as_ref().filter(|reason| reason.text().len() > room)?;
        Some(Cell::painted(format!("{name}: {}", reason.text()), reason.paint()))
    });
    reasons.filter(|line| filter.has(line.text())).collect()
}

/// The most columns that the tables of pools and hosts may take on a screen of this width.
const fn width_of_hosts(width: usize) -> usize {
    if width < WIDE { width } else { width - GAP - WITH_IDS }
}

/// All facts as text, for files and pipes.
pub(super) fn text(facts: &Facts, choices: &Choices) -> String {
    let troubles: String = troubles(facts, choices)
        .map(|line| paragraph(line, Screen::PLAIN))
        .collect();
    let sections = sections(facts, choices.order, &choices.filter);
    let tables = sections.map(|section| section.table(usize::MAX).render(Screen::PLAIN));
    format!("{}\n{troubles}\n{}\n", summary(facts), tables.join("\n"))
}

/// The lines above the tables: the summary, and as many troubles as fit.
fn head(facts: &Facts, choices: &Choices, width: usize, height: usize) -> Vec<Piece> {
    let room = height / LINES_FOR_EACH_TROUBLE;
    let cut_off = cut_off_reasons(facts, choices, width);
    let mut all: Vec<&Cell> = troubles(facts, choices).collect();
    let after_errors = all
        .iter()
        .rposition(|line| line.paint() == Paint::Bad)
        .map_or(0, |last| last + 1);
    all.splice(after_errors..after_errors, &cut_off);
    let mut lines: Vec<Piece> = all.into_iter().flat_map(|line| wrap(line, width)).collect();
    if lines.len() > room {
        let hidden = lines.drain(room.saturating_sub(1)..).count();
        let more = format!("and {}; see {} ping", count(hidden as u64, "more line"), shell::zhit());
        lines.extend((room > 0).then_some((more, Paint::Faint)));
    }
    lines.insert(0, (summary(facts), Paint::Strong));
    lines
}

/// The lines of a screen of this size.
pub(super) fn lines(facts: &Facts, choices: &Choices, width: usize, height: usize) -> Vec<Vec<Piece>> {
    let head = head(facts, choices, width, height);
    let [mut pools, mut hosts, mut requests, waiting] = sections(facts, choices.order, &choices.filter);
    if width < WITH_IDS {
        requests.remove("HIT");
    }
    let left_max = width_of_hosts(width);
    pools.narrow(left_max);
    hosts.narrow(left_max);
    let columns = if width < WIDE {
        vec![vec![pools, hosts, requests, waiting]]
    } else {
        vec![vec![pools, hosts], vec![requests, waiting]]
    };
    // Separate the tables with blank lines if there is still room for all rows.
    let room = height.saturating_sub(head.len() + 1);
    let wanted = |sections: &Vec<Section>| sections.iter().map(|section| section.height() + 1).sum::<usize>();
    let has_gaps = columns.iter().all(|sections| wanted(sections) <= room);
    let columns: Vec<Vec<Table>> = columns.into_iter().map(|sections| tables(sections, room)).collect();
    let widths = if width < WIDE {
        vec![width]
    } else {
        let left = columns[0]
            .iter()
            .map(Table::width)
            .max()
            .unwrap_or_default()
            .min(left_max);
        vec![left, width - GAP - left]
    };

    let mut middle = vec![Vec::new(); room];
    let mut x = 0;
    for (tables, width) in columns.iter().zip(widths) {
        for (line, pieces) in middle.iter_mut().zip(below_each_other(tables, width, has_gaps)) {
            pad(line, x);
            line.extend(fit(pieces, width));
        }
        x += width + GAP;
    }
    let mut lines = Vec::new();
    for piece in head {
        lines.push(fit(vec![piece], width));
    }
    lines.extend(middle);
    lines.push(fit(vec![(choices.help(), Paint::Faint)], width));
    lines.truncate(height);
    lines
}

/// The tables of one column, in at most `room` lines.
fn tables(sections: Vec<Section>, room: usize) -> Vec<Table> {
    let wanted: Vec<usize> = sections.iter().map(Section::height).collect();
    let sections = sections.into_iter().zip(share(&wanted, room));
    sections.map(|(section, height)| section.table(height)).collect()
}

/// Stacks these tables vertically and returns their lines.
fn below_each_other(tables: &[Table], width: usize, has_gaps: bool) -> Vec<Vec<Piece>> {
    let mut all = Vec::new();
    for table in tables {
        all.extend(has_gaps.then(Vec::new));
        all.extend(table.lines(width));
    }
    all
}

#[cfg(test)]
mod tests;
