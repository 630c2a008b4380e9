//! The time that the request `all` has spent in each of its methods.

use zhit_core::protocol::Moment;
use zhit_core::protocol::message::{MethodWork, OTHER_METHODS};

use super::names::{METHOD_WORDS, name};
use crate::os::MappedWords;

/// A slot's table for its latest `all`: the request's stamp, the number of rows, the row of the running call (from 1,
/// or 0 for none), and when that call began.
const STAMP: usize = 0;
const USED: usize = 1;
const RUNNING: usize = 2;
const BEGAN: usize = 3;

/// Each row has a word for the server's own use, the finished calls, their microseconds, and the method's name. Further
/// methods share the last row.
const ROWS: usize = 4;
const ROWS_MAX: usize = 64;
const ROW_WORDS: usize = 3 + METHOD_WORDS;
pub(super) const TABLE_WORDS: usize = ROWS + ROWS_MAX * ROW_WORDS;

/// The calls of one request `all`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Block {
    /// The totals of the finished calls, sorted by name.
    finished: Vec<MethodWork>,
    /// The call that has not finished, and when it began.
    running: Option<(String, Moment)>,
}

impl Block {
    /// Reads a slot's table, if it describes the request with this stamp.
    pub(super) fn read(table: &MappedWords, stamp: u64) -> Option<Self> {
        let mut block = Self::default();
        for row in 0..table.load(USED).min(ROWS_MAX as u64) {
            let at = ROWS + row as usize * ROW_WORDS;
            let method = name(&table.until_zero(at + 3, METHOD_WORDS));
            if table.load(RUNNING) == row + 1 {
                block.running = Some((method.clone(), Moment::from_micros(table.load(BEGAN))));
            }
            block.add(method, table.load(at + 1), table.load(at + 2));
        }
        (table.load(STAMP) == stamp).then_some(block)
    }

    /// Finishes the running call, and begins one of `next` unless that is empty.
    pub(super) fn switch_to(&mut self, now: Moment, next: &str) {
        if let Some((method, began_at)) = self.running.take() {
            self.add(method, 1, now.since(began_at).as_micros() as u64);
        }
        self.running = (!next.is_empty()).then(|| (next.to_owned(), now));
    }

    /// The methods that have finished a call, and how many.
    pub(super) fn finished(&self) -> impl Iterator<Item = (&str, u64)> {
        self.finished.iter().map(|method| (method.name.as_str(), method.calls))
    }

    /// The method whose call has not finished.
    pub(super) fn running(&self) -> Option<&str> {
        Some(&self.running.as_ref()?.0)
    }

    fn add(&mut self, name: String, calls: u64, micros: u64) {
        if calls > 0 {
            let method = MethodWork {
                name,
                calls,
                micros,
                ..MethodWork::default()
            };
            method.add_to(&mut self.finished);
        }
    }

    /// Splits the work of the whole request, which has ended at `now`, among its methods. Its error belongs to the
    /// method that `whole` names, and its deadline or crash to the running one.
    pub(super) fn split(mut self, now: Moment, whole: &MethodWork) -> Vec<MethodWork> {
        let running = self.running.as_ref().map(|(method, _)| method.clone());
        self.switch_to(now, "");
        let is_listed = whole.name.is_empty() || self.finished.iter().any(|method| method.name == whole.name);
        let failed = if is_listed { &whole.name } else { OTHER_METHODS };
        for method in &mut self.finished {
            // Rule C4.
            method.micros = method.micros.min(whole.micros);
            if method.name == failed {
                method.raised = whole.raised;
            }
            if Some(&method.name) == running.as_ref() {
                (method.deadlines, method.crashes) = (whole.deadlines, whole.crashes);
            }
        }
        self.finished
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_method_gets_its_own_calls_and_the_running_one_the_crash() {
        let mut block = Block::default();
        for (at, method) in [(0, "load"), (10, "words"), (500, ""), (600, "words"), (700, "size")] {
            block.switch_to(Moment::from_micros(at), method);
        }
        let whole = MethodWork {
            name: "load".to_owned(),
            calls: 1,
            micros: 1000,
            raised: 1,
            deadlines: 0,
            crashes: 1,
        };
        let all = block.split(Moment::from_micros(705), &whole);
        let all = all
            .iter()
            .map(|one| (&*one.name, [one.calls, one.micros, one.raised, one.crashes]));
        assert_eq!(
            all.collect::<Vec<_>>(),
            [
                ("load", [1, 10, 1, 0]),
                ("size", [1, 5, 0, 1]),
                ("words", [2, 590, 0, 0])
            ]
        );
    }

    #[test]
    fn the_error_of_a_method_without_a_row_counts_with_the_others() {
        let mut block = Block::default();
        block.switch_to(Moment::ZERO, OTHER_METHODS);
        let whole = MethodWork {
            name: "fail".to_owned(),
            raised: 1,
            ..MethodWork::default()
        };
        assert_eq!(block.split(Moment::ZERO, &whole)[0].raised, 1);
    }
}
