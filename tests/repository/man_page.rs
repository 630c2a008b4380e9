//! Parses one of our man pages, so that `reference.rs` can convert it to other formats. An unknown macro fails the
//! test.

/// A run of words in one font. Bold and italic mark names that a user types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Words {
    pub(crate) text: String,
    pub(crate) is_name: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Block {
    Section(String),
    Subsection(String),
    /// The term of an entry in a list. The entry's paragraphs follow, one level deeper.
    Term(usize, Vec<Words>),
    Paragraph(usize, Vec<Words>),
    /// Preformatted lines.
    Example(Vec<String>),
}

/// The role of the next line of text.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Next {
    #[default]
    NewParagraph,
    SameParagraph,
    Term,
    Example,
}

#[derive(Default)]
struct Reader {
    blocks: Vec<Block>,
    next: Next,
    /// The number of lists that enclose the current one.
    level: usize,
    is_in_entry: bool,
}

pub(crate) fn read(page: &str) -> Vec<Block> {
    let mut reader = Reader::default();
    for line in page.lines() {
        match line.strip_prefix('.') {
            Some(request) => reader.request(request),
            None => reader.text(fonts(line)),
        }
    }
    reader.blocks
}

pub(crate) fn plain(words: &[Words]) -> String {
    words.iter().map(|words| words.text.as_str()).collect()
}

impl Reader {
    fn request(&mut self, line: &str) {
        let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
        let arguments = arguments(rest);
        match name {
            "\\\"" | "TH" | "nh" | "ad" | "ie" | "el" | "PD" | "in" => {}
            "SH" | "SS" => {
                let heading = if name == "SH" {
                    Block::Section
                } else {
                    Block::Subsection
                };
                self.blocks.push(heading(arguments.join(" ")));
                (self.next, self.level, self.is_in_entry) = (Next::NewParagraph, 0, false);
            }
            "PP" => (self.next, self.is_in_entry) = (Next::NewParagraph, false),
            "IP" => (self.next, self.is_in_entry) = (Next::NewParagraph, true),
            "TP" | "TQ" => (self.next, self.is_in_entry) = (Next::Term, true),
            "RS" => (self.next, self.level) = (Next::NewParagraph, self.level + 1),
            "RE" => (self.next, self.level) = (Next::NewParagraph, self.level - 1),
            "nf" => {
                self.blocks.push(Block::Example(Vec::new()));
                self.next = Next::Example;
            }
            "fi" => self.next = Next::NewParagraph,
            "B" | "I" => self.text(vec![Words {
                text: arguments.join(" "),
                is_name: true,
            }]),
            // The macro's letters name two fonts, which alternate between the arguments.
            "BR" | "IR" | "RB" => {
                let words = arguments.into_iter().zip(name.chars().cycle());
                let words = words.map(|(text, font)| Words {
                    text,
                    is_name: font != 'R',
                });
                self.text(words.collect());
            }
            _ => panic!("cannot read the macro .{name} of a man page; add it to tests/repository/man_page.rs"),
        }
    }

    fn text(&mut self, words: Vec<Words>) {
        match (self.next, self.blocks.last_mut()) {
            (Next::Example, Some(Block::Example(lines))) => lines.push(plain(&words)),
            (Next::SameParagraph, Some(Block::Paragraph(_, earlier))) => {
                earlier.extend(fonts(" "));
                earlier.extend(words);
            }
            (Next::Term, _) => {
                self.blocks.push(Block::Term(self.level, words));
                self.next = Next::NewParagraph;
            }
            _ => {
                let level = self.level + usize::from(self.is_in_entry);
                self.blocks.push(Block::Paragraph(level, words));
                self.next = Next::SameParagraph;
            }
        }
    }
}

/// The arguments of a macro. Quotes keep words together.
fn arguments(line: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    for (number, part) in line.split('"').enumerate() {
        if number % 2 == 1 {
            arguments.push(plain(&fonts(part)));
        } else {
            arguments.extend(part.split_whitespace().map(|word| plain(&fonts(word))));
        }
    }
    arguments
}

/// Splits a line where its font changes, and replaces the other escapes.
fn fonts(mut line: &str) -> Vec<Words> {
    const FONTS: [(&str, bool); 3] = [("fB", true), ("fI", true), ("fR", false)];
    const LETTERS: [(&str, &str); 5] = [("-", "-"), ("*(Aq", "'"), ("\\", "\\"), ("e", "\\"), ("&", "")];
    let (mut all, mut text, mut is_name) = (Vec::new(), String::new(), false);
    while let Some((before, escape)) = line.split_once('\\') {
        text.push_str(before);
        if let Some((code, font)) = FONTS.iter().find(|(code, _)| escape.starts_with(code)) {
            let text = std::mem::take(&mut text);
            all.push(Words { text, is_name });
            (line, is_name) = (&escape[code.len()..], *font);
        } else if let Some((code, letter)) = LETTERS.iter().find(|(code, _)| escape.starts_with(code)) {
            text.push_str(letter);
            line = &escape[code.len()..];
        } else {
            // Keep unknown escapes, such as \n in an example.
            text.push('\\');
            line = escape;
        }
    }
    text.push_str(line);
    all.push(Words { text, is_name });
    all.retain(|words| !words.text.is_empty());
    all
}
