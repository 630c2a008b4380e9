use super::{Positions, TextPosition};

const TEXT: &str = "\
x-base: &base {handler: &words [a, b]}
pools:
  inline: {handler: [a, {b: c}], slots: 2}
  block:
    handler:
      - a
      - b
    empty:
    alias: *words
    last: 1
  merged: {<<: *base}
  aliased: *base
  tagged: !tag {slots: 3}
  after: text
";

#[test]
fn one_pass_finds_every_position() {
    let cases = [
        ("pools.after", (14, 10)),
        ("pools.after.0", (14, 10)),
        ("pools.inline.handler", (3, 21)),
        ("pools.inline.slots", (3, 41)),
        ("pools.block.handler", (6, 7)),
        ("pools.block.handler.1", (7, 9)),
        ("pools.block.handler.2", (6, 7)),
        ("pools.block.empty", (8, 11)),
        ("pools.block.alias", (1, 25)),
        ("pools.block.last", (10, 11)),
        ("pools.merged.handler", (11, 11)),
        ("pools.aliased.handler.1", (1, 36)),
        ("pools.tagged.slots", (13, 24)),
    ];
    for (before, document) in [("", 0), ("---\n---\npools: &base é\n---\n", 2)] {
        for newline in ["\n", "\r\n"] {
            let positions = Positions::new(&format!("{before}{TEXT}").replace('\n', newline));
            for (path, (line, column)) in cases {
                let keys: Vec<String> = path.split('.').map(str::to_owned).collect();
                let line = line + before.lines().count();
                assert_eq!(
                    positions.of(document, &keys),
                    Some(TextPosition { line, column }),
                    "{path}"
                );
            }
        }
    }
}
