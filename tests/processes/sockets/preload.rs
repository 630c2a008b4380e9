//! `--preload`: each server is a copy of a template. `tests/libraries/templates` has the details.

use std::collections::BTreeSet;

use crate::support::host::NEVER;
use crate::support::site::{Site, text};

#[test]
fn each_page_gets_a_new_copy_of_one_template() {
    let site = Site::new(
        1,
        &["--preload", "--processes", "1", "--max-hits", "1"],
        &["--wait", NEVER],
    );
    let page = |_| {
        let mut page = site.connect();
        (text(page.ask(b"P")), text(page.ask(b"i")))
    };
    let (templates, servers): (BTreeSet<_>, BTreeSet<_>) = (0..3).map(page).unzip();
    assert_eq!((templates.len(), servers.len()), (1, 3), "{templates:?} {servers:?}");
    assert!(templates.is_disjoint(&servers), "the template has served a page");
    site.stop();
}
