//! Compares the classes of handles. A handle carries the name of its class, so each class must keep it.

use super::Comparison;
use super::report::{Report, shown};
use super::values::{Direction, Pair};
use crate::{Description, Method};

/// Returns a class and its ancestors, or nothing once the comparison has used up its steps.
fn lineage(description: &Description, class: usize, report: &mut Report) -> Vec<usize> {
    if report.is_over() {
        return Vec::new();
    }
    let lineage = description.lineage(class);
    report.spend(description.links_among(&lineage));
    lineage
}

fn methods_of<'a>(description: &'a Description, class: usize, report: &mut Report) -> Vec<&'a Method> {
    // To decide which method hides another, `methods_of` may need the lineage of each ancestor.
    for owner in lineage(description, class, report) {
        lineage(description, owner, report);
        report.spend_on(description.classes[owner].methods.iter().map(|one| &one.name));
    }
    if report.is_over() {
        Vec::new()
    } else {
        description.methods_of(class)
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn classes(&mut self) {
        // Bases come first, so that a change of an inherited method is reported under the class that declares it.
        let mut classes: Vec<usize> = (0..self.old.classes.len()).collect();
        classes.sort_by_cached_key(|class| lineage(self.old, *class, &mut self.report).len());
        for old in classes {
            let subject = shown(&self.old.classes[old].name);
            let Some(new) = self.values.successor(old) else {
                self.report.add(&subject, "the type of handle is gone");
                continue;
            };
            self.handle_methods(old, new);
        }
    }

    fn handle_methods(&mut self, old: usize, new: usize) {
        let before = methods_of(self.old, old, &mut self.report);
        let after = methods_of(self.new, new, &mut self.report);
        self.methods(Some(&self.new.classes[new].name), before.into_iter(), after.into_iter());
    }

    /// A handle may also be of any class that derives from the declared one, so compare which classes those are.
    pub(super) fn derived_classes(&mut self, pair: &Pair<'a>, old: usize, new: usize) {
        if self.values.successor(old).is_none() || !self.report.spend(self.old.classes.len()) {
            return;
        }
        if pair.direction == Direction::Result {
            self.handle_methods(old, new);
        }
        for (known, class) in self.old.classes.iter().enumerate() {
            let Some(successor) = self.values.successor(known) else {
                continue;
            };
            if class.bases.is_empty() && self.new.classes[successor].bases.is_empty() {
                continue;
            }
            let was_subclass = lineage(self.old, known, &mut self.report).contains(&old);
            let is_subclass = lineage(self.new, successor, &mut self.report).contains(&new);
            let (class, base) = (|| shown(&class.name), || shown(&self.old.classes[old].name));
            match (pair.direction, was_subclass, is_subclass) {
                (Direction::Argument, true, false) => {
                    let change = format!(
                        "the type no longer derives from {}, which {} takes",
                        base(),
                        pair.method
                    );
                    self.report.add(&class(), change);
                }
                // Generated code refuses a handle whose class it knows as an unrelated one.
                (Direction::Result, false, true) => {
                    let change = format!("the result can be a {}, which did not derive from {}", class(), base());
                    self.report.add(&pair.method, change);
                }
                _ => {}
            }
        }
    }
}
