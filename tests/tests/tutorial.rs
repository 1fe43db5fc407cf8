//! Follows the tutorial as a reader does, with the real cargo. The first run takes minutes.

use gear_tests::documents::{self, Page, Site};

/// The pages as one, in which a command writes each block that the reader has to save.
fn as_commands(pages: &[Page]) -> Page {
    let mut all = Page { path: "docs/tutorial".into(), text: String::new(), blocks: Vec::new() };
    for page in pages {
        let (before, lines) = (all.text.lines().count(), Vec::from_iter(page.text.lines()));
        for mut block in page.blocks.iter().cloned() {
            // As in "Write this to `src/main.rs`:", above the empty line before the block.
            let file =
                lines[block.line - 4].strip_suffix("`:").and_then(|it| it.rsplit('`').next());
            match (&*block.language, file) {
                ("sh", _) if block.attributes == "fails" => {
                    block.text = format!("if {}then false; fi\n", block.text);
                }
                ("sh" | "text", _) => {}
                (_, Some(file)) => {
                    block.text = format!("cat >{file} <<'END'\n{}END\n", block.text);
                    block.language = "sh".into();
                }
                (_, None) => panic!("{}:{}: the block belongs to no file", page.path, block.line),
            }
            block.line += before;
            all.blocks.push(block);
        }
        all.text.push_str(&page.text);
    }
    all
}

#[test]
fn each_step_prints_what_its_page_says() {
    let mut pages = documents::pages().unwrap_or_else(|error| panic!("{error}"));
    pages.retain(Page::is_tutorial);
    assert!(pages.len() > 1, "there is a tutorial");
    let site = Site::with_cargo(&[("bin gear-node", env!("CARGO_BIN_EXE_node_program"))]);
    site.run(&as_commands(&pages)).unwrap_or_else(|error| panic!("{error}"));
}
