//! Compares the classes of handles. A handle carries the name of its class, so each class must keep it.

use std::collections::HashSet;

use super::Comparison;
use super::report::{Report, shown};
use super::values::Pair;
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
            let ancestors: HashSet<_> = lineage(self.new, new, &mut self.report).into_iter().collect();
            for base in lineage(self.old, old, &mut self.report) {
                if self
                    .values
                    .successor(base)
                    .is_some_and(|base| !ancestors.contains(&base))
                {
                    let base = shown(&self.old.classes[base].name);
                    self.report
                        .add(&subject, format!("the type no longer derives from {base}"));
                }
            }
            self.handle_methods(old, new);
        }
    }

    fn handle_methods(&mut self, old: usize, new: usize) {
        let before = methods_of(self.old, old, &mut self.report);
        let after = methods_of(self.new, new, &mut self.report);
        self.methods(Some(&self.new.classes[new].name), before.into_iter(), after.into_iter());
    }

    /// Callers treat a result of the class `new` as an `old`, which it derives from.
    pub(super) fn returned_class(&mut self, pair: &Pair<'a>, old: usize, new: usize) {
        if self.values.successor(old).is_none() || !self.report.spend(self.old.classes.len()) {
            return;
        }
        self.handle_methods(old, new);
        // Generated code refuses a handle whose class it knows as an unrelated one.
        for (known, class) in self.old.classes.iter().enumerate() {
            if let Some(successor) = self.values.successor(known)
                && !self.new.classes[successor].bases.is_empty()
                && lineage(self.new, successor, &mut self.report).contains(&new)
                && !lineage(self.old, known, &mut self.report).contains(&old)
            {
                let (class, base) = (shown(&class.name), shown(&self.old.classes[old].name));
                self.report.add(
                    &pair.method,
                    format!("the result can be a {class}, which did not derive from {base}"),
                );
            }
        }
    }
}
