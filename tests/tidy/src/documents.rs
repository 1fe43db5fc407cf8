//! The project's documents: their blocks of code, tables and links.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::root;

/// What a block may be written in: in any other language a command would stand there untested.
const LANGUAGES: [&str; 10] =
    ["sh", "text", "rust", "toml", "json", "yaml", "html", "mermaid", "java", "scala"];
/// A page with this command needs Kafka, HDFS or S3.
const SERVERS: &str = "tests/services/up";

/// A document.
#[derive(Clone, Debug)]
pub struct Page {
    /// Its path in the repository.
    pub path: String,
    /// All of it.
    pub text: String,
    /// The blocks of code, in their order.
    pub blocks: Vec<Block>,
}

/// A block of code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// The language, as in `sh`.
    pub language: String,
    /// What stands behind the language, as in `no_run`.
    pub attributes: String,
    /// The number of its first line in the page.
    pub line: usize,
    /// The code, with the end of its last line.
    pub text: String,
    /// True if only empty lines are between the block before and this one.
    pub follows: bool,
}

impl Page {
    /// Reads a page of the repository.
    ///
    /// # Errors
    /// If it cannot be read, or a block in it is wrong.
    pub fn read(path: &str) -> Result<Self, String> {
        let text =
            fs::read_to_string(root().join(path)).map_err(|error| format!("{path}: {error}"));
        Self::parse(path, text?)
    }

    fn parse(path: &str, text: String) -> Result<Self, String> {
        let blocks = blocks(&text).map_err(|(line, what)| format!("{path}:{line}: {what}"))?;
        Ok(Self { path: path.to_owned(), text, blocks })
    }

    /// True if its commands need Kafka, HDFS or S3.
    #[must_use]
    pub fn needs_servers(&self) -> bool {
        self.commands().any(|(block, _)| block.text.contains(SERVERS))
    }

    /// True if it is a step of the tutorial, which continues the steps before it.
    #[must_use]
    pub fn is_tutorial(&self) -> bool {
        self.path.starts_with("docs/tutorial/")
    }

    /// The blocks of commands, each with what it prints if the page says so.
    pub fn commands(&self) -> impl Iterator<Item = (&Block, Option<&Block>)> {
        let printed = |index: usize| {
            let next = self.blocks.get(index + 1)?;
            (next.language == "text" && next.follows).then_some(next)
        };
        let all = self.blocks.iter().enumerate();
        all.filter(|(_, block)| block.language == "sh")
            .map(move |(index, block)| (block, printed(index)))
    }
}

/// A row of a table.
#[derive(Debug)]
pub struct Row {
    /// The number of its line.
    pub line: usize,
    /// The last title above it.
    pub title: String,
    /// The cells, by the heads of their columns.
    pub cells: BTreeMap<String, String>,
}

/// The rows of all tables of a page.
#[must_use]
pub fn rows(page: &Page) -> Vec<Row> {
    let mut rows = Vec::new();
    let (mut title, mut heads) = (String::new(), Vec::new());
    for (line, text) in prose(&page.text) {
        if text.starts_with('#') {
            title = text.trim_start_matches('#').trim().to_owned();
        }
        let Some(inside) = text.strip_prefix('|').and_then(|it| it.strip_suffix('|')) else {
            heads.clear();
            continue;
        };
        let inside = inside.replace("\\|", "\0");
        let cells = inside.split('|').map(|it| it.trim().replace('\0', "|"));
        if heads.is_empty() {
            heads = cells.collect();
        } else if !inside.starts_with("---") {
            let cells = heads.iter().cloned().zip(cells).collect();
            rows.push(Row { line, title: title.clone(), cells });
        }
    }
    rows
}

/// The lines of a document outside blocks of code, with their numbers.
pub fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The parts of a line, each with whether it is code: what stands between as many backticks.
fn spans(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let ticks = rest.len() - rest.trim_start_matches('`').len();
        let (fence, behind) = rest.split_at(ticks);
        let end = (ticks > 0).then(|| behind.find(fence)).flatten();
        if let Some(end) = end {
            rest = &behind[end + ticks..];
            return Some((behind[..end].trim(), true));
        }
        let length = ticks + behind.find('`').unwrap_or(behind.len());
        let (plain, next) = rest.split_at(length);
        rest = next;
        (length > 0).then_some((plain, false))
    })
}

/// The code in a line.
pub fn codes(text: &str) -> impl Iterator<Item = &str> {
    spans(text).filter(|(_, is_code)| *is_code).map(|it| it.0)
}

/// The targets of a document's links, each with the number of its line.
#[must_use]
pub fn links(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (line, text) in prose(text) {
        let text: String = spans(text).filter(|(_, is_code)| !is_code).map(|it| it.0).collect();
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        found.extend(targets.map(|target| (line, target.to_owned())));
    }
    found
}

/// The pages of `docs/` that a `README.md` lists, in its order: those in its folder or below it, to
/// which it links as a whole. All paths begin at the root of the repository.
#[must_use]
pub fn listed(readme: &str) -> Vec<String> {
    let folder = readme.strip_suffix("README.md").unwrap_or_default();
    let text = fs::read_to_string(root().join(readme)).unwrap_or_default();
    let mut paths = Vec::new();
    for (_, target) in links(&text) {
        let path = format!("{folder}{target}");
        let is_page = path.starts_with("docs/") && path.ends_with(".md") && !path.contains("..");
        if is_page && root().join(&path).is_file() {
            paths.push(path);
        }
    }
    paths
}

/// True for a page of the manual, and for one in the folder `docs` of a package.
#[must_use]
pub fn is_page(file: &Path) -> bool {
    file.iter().any(|part| part == "docs") && file.extension().is_some_and(|it| it == "md")
}

/// `README.md`, the pages in `docs/` that it lists, and those that each folder's `README.md` lists.
///
/// # Errors
/// What is wrong with any of them.
pub fn pages() -> Result<Vec<Page>, String> {
    let readme = Page::read("README.md")?;
    let first = listed("README.md");
    let readmes = first.iter().filter(|path| path.ends_with("/README.md"));
    let second: Vec<String> = readmes.flat_map(|path| listed(path)).collect();
    let mut paths: Vec<String> = Vec::new();
    for path in first.into_iter().chain(second) {
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    // Those without a link still have to be right.
    for file in crate::repository_files() {
        let path = file.to_string_lossy().into_owned();
        if is_page(&file) && !paths.contains(&path) {
            paths.push(path);
        }
    }
    let mut pages = vec![readme];
    let mut wrong = String::new();
    for path in paths {
        match Page::read(&path) {
            Ok(page) => pages.push(page),
            Err(error) => writeln!(wrong, "{error}").expect("a string takes it"),
        }
    }
    if wrong.is_empty() { Ok(pages) } else { Err(wrong) }
}

/// The blocks of a text; or a line and what is wrong there.
fn blocks(text: &str) -> Result<Vec<Block>, (usize, String)> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut follows = false;
    let mut lines = (1..).zip(text.lines());
    while let Some((line, head)) = lines.next() {
        let fence = head.trim_start();
        if fence.starts_with("~~~") {
            return Err((line, "a block begins with ```".into()));
        }
        if !fence.starts_with("```") {
            follows &= fence.is_empty();
            continue;
        }
        let indent = head.len() - fence.len();
        let ticks = fence.len() - fence.trim_start_matches('`').len();
        let (language, attributes) =
            fence[ticks..].split_once([',', ' ']).unwrap_or((&fence[ticks..], ""));
        if !LANGUAGES.contains(&language) {
            let all = LANGUAGES.join(", ");
            return Err((line, format!("a block in `{language}`: write it in one of {all}")));
        }
        let mut code = String::new();
        loop {
            let Some((_, next)) = lines.next() else {
                return Err((line, "the block has no end".into()));
            };
            let end = next.trim();
            if end.len() >= ticks && end.bytes().all(|byte| byte == b'`') {
                break;
            }
            let blank = next.len() - next.trim_start().len();
            code.push_str(&next[blank.min(indent)..]);
            code.push('\n');
        }
        blocks.push(Block {
            language: language.to_owned(),
            attributes: attributes.to_owned(),
            line: line + 1,
            text: code,
            follows,
        });
        follows = true;
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(text: &str) -> Page {
        Page::parse("page.md", text.into()).expect("it is right")
    }

    #[test]
    fn a_block_has_its_language_its_line_and_its_code() {
        let text = "# A\n\n```sh\nls\n```\n\n```text\na\n```\nb\n\n1. c\n   ```rust,no_run\n\
                    \x20  fn d()\n   ```\n";
        let page = page(text);
        let found = page.blocks.iter().map(|it| (&*it.language, it.line, &*it.text, it.follows));
        let expected =
            [("sh", 4, "ls\n", false), ("text", 8, "a\n", true), ("rust", 14, "fn d()\n", false)];
        assert!(found.eq(expected), "{page:?}");
        let printed = page.commands().map(|(block, printed)| (block.line, printed.is_some()));
        assert!(printed.eq([(4, true)]), "{page:?}");
        assert_eq!(page.blocks[2].attributes, "no_run");
        assert!(prose(text).map(|(line, _)| line).eq([1, 2, 6, 10, 11, 12]));
    }

    #[test]
    fn links_are_found_and_code_is_none() {
        let text = "[`a`](b.md#c) and `[d](e)` and [f](g)\n```text\n[h](i)\n```\n";
        assert_eq!(links(text), [(1, "b.md#c".to_owned()), (1, "g".to_owned())]);
        assert!(codes("a `b` c ``d `e` `` f` g").eq(["b", "d `e`"]));
    }

    #[test]
    fn a_block_in_which_a_command_could_hide_is_refused() {
        for (text, line) in [("```\nls\n```\n", 1), ("\n```bash\nls\n```\n", 2), ("~~~sh\n", 1)] {
            assert_eq!(blocks(text).map_err(|it| it.0), Err(line), "{text}");
        }
        assert_eq!(blocks("a\n```sh\nls\n").map_err(|it| it.0), Err(2));
    }
}
