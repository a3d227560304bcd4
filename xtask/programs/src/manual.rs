//! Converts a Markdown page of the manual to a man page.

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};
use std::fmt::Write;

/// What a man page of another section calls the pages of the manual.
const PAGES: [(&str, &str); 8] = [
    ("fencing.md", "hotspare-fence(8)"),
    ("volumes.md", "hotspare-replicate(8)"),
    ("changes.md", "changes.md"),
    ("nodes.md", "nodes.md"),
    ("status.md", "status.md"),
    ("troubleshooting.md", "troubleshooting.md"),
    ("nixos.md", "nixos.md"),
    ("interfaces.md", "interfaces.md"),
];

/// Renders `markdown` as the body of a man page: each heading of the second level is a section, each row of a table a paragraph with a tag.
pub fn roff(markdown: &str) -> String {
    let mut page = Page::default();
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        page.take(event);
    }
    page.out
}

#[derive(Default)]
struct Page {
    out: String,
    /// Text of the present paragraph, heading or cell.
    text: String,
    /// The present table: its headings, then the cells of one row.
    head: Vec<String>,
    row: Vec<String>,
    in_code: bool,
    link: Option<&'static str>,
}

impl Page {
    fn take(&mut self, event: Event) {
        match event {
            Event::Text(text) if self.in_code => self.out.push_str(&lines(&escaped(&text))),
            Event::Text(text) => self.text.push_str(&escaped(&text)),
            Event::Code(text) => {
                let _ = write!(self.text, "\\fB{}\\fR", escaped(&text));
            }
            Event::SoftBreak | Event::HardBreak => self.text.push(' '),
            Event::Start(tag) => self.start(&tag),
            Event::End(tag) => self.end(tag),
            _ => {}
        }
    }

    fn start(&mut self, tag: &Tag) {
        match tag {
            Tag::Strong => self.text.push_str("\\fB"),
            Tag::CodeBlock(_) => {
                self.out.push_str(".PP\n.nf\n");
                self.in_code = true;
            }
            Tag::Link { dest_url, .. } => {
                let page = dest_url.split('#').next().unwrap_or_default();
                self.link = PAGES
                    .iter()
                    .find(|(file, _)| *file == page)
                    .map(|(_, name)| *name);
            }
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Strong => self.text.push_str("\\fR"),
            TagEnd::Link => {
                if let Some(name) = self.link.take() {
                    let _ = write!(self.text, " (see {})", escaped(name));
                }
            }
            TagEnd::CodeBlock => {
                self.out.push_str(".fi\n");
                self.in_code = false;
            }
            TagEnd::Heading(HeadingLevel::H1) => self.text.clear(),
            TagEnd::Heading(_) => {
                let title = std::mem::take(&mut self.text).to_uppercase();
                let _ = writeln!(self.out, ".SH \"{title}\"");
            }
            TagEnd::Paragraph => {
                let text = std::mem::take(&mut self.text);
                let _ = write!(self.out, ".PP\n{}", lines(&text));
            }
            TagEnd::Item => {
                let text = std::mem::take(&mut self.text);
                let _ = write!(self.out, ".IP \\(bu 2\n{}", lines(&text));
            }
            TagEnd::TableCell => self.row.push(std::mem::take(&mut self.text)),
            TagEnd::TableHead => self.head = std::mem::take(&mut self.row),
            TagEnd::TableRow => self.tagged(),
            _ => {}
        }
    }

    /// A row: its first cell is the tag, the second the text, and each further one is named by its heading.
    fn tagged(&mut self) {
        let row = std::mem::take(&mut self.row);
        let mut text = row.get(1).cloned().unwrap_or_default();
        for (name, cell) in self
            .head
            .iter()
            .zip(&row)
            .skip(2)
            .filter(|(_, cell)| !cell.is_empty())
        {
            let _ = write!(text, " ({name}: {cell})");
        }
        let tag = row.first().map_or_default(String::as_str);
        let _ = write!(self.out, ".TP\n{}{}", lines(tag), lines(&text));
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\e").replace('-', "\\-")
}

/// Whole lines, none of which begins like a troff request.
fn lines(text: &str) -> String {
    text.lines().fold(String::new(), |mut all, line| {
        let guard = if line.starts_with(['.', '\'']) {
            "\\&"
        } else {
            ""
        };
        let _ = writeln!(all, "{guard}{line}");
        all
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_converts_to_roff() {
        let page = "# T\n\nUse `a-b` and **c**.\n\n## The file\n\n| line | meaning | default |\n|---|---|---|\n| `x \"N\"` | the x: [fencing](fencing.md#a) | 7 |\n| y | z | |\n\n```kdl\n.x\n```\n";
        let wanted = ".PP\nUse \\fBa\\-b\\fR and \\fBc\\fR.\n.SH \"THE FILE\"\n.TP\n\\fBx \"N\"\\fR\nthe x: fencing (see hotspare\\-fence(8)) (default: 7)\n\
                      .TP\ny\nz\n.PP\n.nf\n\\&.x\n.fi\n";
        assert_eq!(roff(page), wanted);
    }
}
