//! Reads the properties of Hadoop's XML files as Hadoop does: with includes, external entities and
//! references to other properties.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use roxmltree::{Document, Node, ParsingOptions};

/// The most files that the configuration may include. It ends files that include each other.
const INCLUDES_MAX: usize = 100;
/// The most references that are replaced in one value, as in Hadoop. It ends circles.
const REFERENCES_MAX: usize = 20;
const INCLUDE: (&str, &str) = ("http://www.w3.org/2001/XInclude", "include");

/// The properties of the files with these texts, by name. A later property wins. `None` if a file
/// is not understood.
pub(super) fn read(folder: &Path, texts: &[String]) -> Option<BTreeMap<String, String>> {
    let mut reader = Reader { folder, properties: BTreeMap::new(), includes: 0 };
    for text in texts {
        reader.document(text)?;
    }
    let written = reader.properties;
    let variable = |name: &str| std::env::var(name).ok();
    let expanded = |value: &String| expand(value, &written, variable);
    Some(written.iter().map(|(name, value)| (name.clone(), expanded(value))).collect())
}

struct Reader<'a> {
    folder: &'a Path,
    properties: BTreeMap<String, String>,
    includes: usize,
}

impl Reader<'_> {
    /// The text of a file that another one names.
    fn included(&self, uri: &str) -> Option<String> {
        let path = uri.strip_prefix("file://").or_else(|| uri.strip_prefix("file:")).unwrap_or(uri);
        std::fs::read_to_string(self.folder.join(path)).ok()
    }

    fn count_include(&mut self) -> Option<()> {
        self.includes += 1;
        (self.includes <= INCLUDES_MAX).then_some(())
    }

    fn document(&mut self, text: &str) -> Option<()> {
        // The parser borrows the texts of entities, so each is read before another attempt.
        let mut entities: BTreeMap<String, String> = BTreeMap::new();
        loop {
            let missing = RefCell::new(None);
            {
                let resolve = |_: Option<&str>, uri: &str| {
                    let text = entities.get(uri).map(String::as_str);
                    if text.is_none() {
                        missing.replace(Some(uri.to_owned()));
                    }
                    Ok(text)
                };
                let options = ParsingOptions {
                    allow_dtd: true,
                    entity_resolver: Some(&resolve),
                    ..Default::default()
                };
                if let Ok(document) = Document::parse_with_options(text, options) {
                    return self.element(document.root_element());
                }
            }
            let uri = missing.into_inner()?;
            self.count_include()?;
            // An entity that is declared and never used need not exist.
            entities.insert(uri.clone(), self.included(&uri).unwrap_or_default());
        }
    }

    fn element(&mut self, element: Node<'_, '_>) -> Option<()> {
        if element.has_tag_name("property") {
            let text = |tag| element.children().find(|it| it.has_tag_name(tag))?.text();
            if let Some((name, value)) = text("name").zip(text("value")) {
                self.properties.insert(name.trim().to_owned(), value.trim().to_owned());
            }
            return Some(());
        }
        if element.has_tag_name(INCLUDE)
            && let Some(text) = element.attribute("href").and_then(|uri| self.included(uri))
        {
            self.count_include()?;
            return self.document(&text);
        }
        // The children of an include are its fallback.
        element.children().filter(Node::is_element).try_for_each(|child| self.element(child))
    }
}

/// Replaces `${property}`, `${env.NAME}`, `${env.NAME:-default}` and `${env.NAME-default}`. A
/// reference to something unknown stays as it is.
fn expand(
    value: &str,
    properties: &BTreeMap<String, String>,
    variable: impl Fn(&str) -> Option<String>,
) -> String {
    let look_up = |name: &str| {
        let Some(name) = name.strip_prefix("env.") else { return properties.get(name).cloned() };
        if let Some((name, default)) = name.split_once(":-") {
            return variable(name).filter(|it| !it.is_empty()).or_else(|| Some(default.into()));
        }
        match name.split_once('-') {
            Some((name, default)) => variable(name).or_else(|| Some(default.into())),
            None => variable(name),
        }
    };
    let mut value = value.to_owned();
    for _ in 0..REFERENCES_MAX {
        let Some(start) = value.rfind("${") else { break };
        let Some(end) = value[start..].find('}').map(|length| start + length) else { break };
        let Some(found) = look_up(&value[start + 2..end]) else { break };
        value.replace_range(start..=end, &found);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    fn property(name: &str, value: &str) -> String {
        format!("<property><name>{name}</name><value>{value}</value></property>")
    }

    fn configuration(content: &str) -> String {
        format!("<configuration xmlns:xi=\"{}\">{content}</configuration>", INCLUDE.0)
    }

    #[test]
    fn properties_come_from_includes_their_fallbacks_and_entities() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name, text: String| std::fs::write(folder.path().join(name), text).unwrap();
        write("more.xml", configuration(&(property("a", "included") + &property("b", "early"))));
        write("entity.xml", property("c", "${a} entity"));
        let content = format!(
            "<xi:include href=\"more.xml\"/>{}&more;<xi:include href=\"none.xml\"><xi:fallback>{}\
             </xi:fallback></xi:include>",
            property("b", "late"),
            property("d", "fallback")
        );
        let declared = "<!DOCTYPE configuration [<!ENTITY more SYSTEM \"entity.xml\">]>";
        let found = read(folder.path(), &[declared.to_owned() + &configuration(&content)]).unwrap();
        let values: Vec<_> = found.values().map(String::as_str).collect();
        assert_eq!(values, ["included", "late", "included entity", "fallback"]);
    }

    #[test]
    fn a_file_that_includes_itself_is_not_understood() {
        let folder = tempfile::tempdir().unwrap();
        let text = configuration("<xi:include href=\"own.xml\"/>");
        std::fs::write(folder.path().join("own.xml"), &text).unwrap();
        assert_eq!(read(folder.path(), &[text]), None);
    }

    #[test]
    fn references_are_replaced_as_far_as_they_are_known() {
        let properties = [("mask", "0${rest}"), ("rest", "77"), ("circle", "${circle}")];
        let properties = properties.map(|(name, value)| (name.into(), value.into())).into();
        let variable = |name: &str| match name {
            "MASK" => Some("027".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        for (value, expanded) in [
            ("${mask}", "077"),
            ("${env.MASK}", "027"),
            ("${env.EMPTY:-1}${env.EMPTY-2}${env.UNSET-3}", "13"),
            ("${unknown}", "${unknown}"),
            ("${circle}", "${circle}"),
            ("${open", "${open"),
        ] {
            assert_eq!(expand(value, &properties, variable), expanded);
        }
    }
}
