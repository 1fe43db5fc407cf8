//! Joins the modules of the dashboard into one script, which a browser gets with one request.
//!
//! Each module becomes a function that returns its exports. This knows only the forms of `import`
//! and `export` that the dashboard uses. It leaves others as they are, and a test of `pages` finds
//! them. For the tests in a browser, `ui/tests/joined.js` makes the same script.

/// What a module can export. Others would get only the first value of a variable that changes.
const KEYWORDS: &[&str] = &["class", "const", "function"];

/// The script of the module at a path, with all that it imports. `content` has the text of each.
pub(crate) fn joined(path: &str, content: fn(&str) -> &'static str) -> String {
    let mut script = String::new();
    add(path, content, &mut Vec::new(), &mut script);
    script
}

/// Adds a module after those that it imports, unless it was added before.
fn add(
    path: &str,
    content: fn(&str) -> &'static str,
    added: &mut Vec<String>,
    script: &mut String,
) {
    if added.iter().any(|it| it == path) {
        return;
    }
    added.push(path.to_owned());
    let mut body = String::new();
    let mut exports = Vec::new();
    for line in content(path).lines() {
        // The names of an import may stand on lines of their own.
        let is_import = line.starts_with("import {") || line.starts_with("} from ");
        if is_import {
            let line = line.replacen("import {", "const {", 1);
            if let Some((names, from)) = line.split_once(" from ") {
                let from = resolved(path, from);
                add(&from, content, added, script);
                body.push_str(&format!("{names} = {};", variable(&from)));
            } else {
                body.push_str(&line);
            }
        } else if let Some((declaration, name)) = exported(line) {
            exports.push(name);
            body.push_str(declaration);
        } else {
            body.push_str(line);
        }
        body.push('\n');
    }
    script.push_str(&format!("// {path}\nconst {} = (function () {{\n{body}", variable(path)));
    script.push_str(&format!("return {{ {} }};\n}})();\n", exports.join(", ")));
}

/// The path of a module that another one imports. `from` ends the import, as `"../base/rest.js";`.
fn resolved(path: &str, from: &str) -> String {
    let from = from.trim_matches(['"', ';']);
    match (from.strip_prefix("../"), path.rsplit_once('/')) {
        (Some(from), _) => from.to_owned(),
        (None, Some((folder, _))) => from.replacen('.', folder, 1),
        (None, None) => from.trim_start_matches("./").to_owned(),
    }
}

/// The variable with what a module exports.
fn variable(path: &str) -> String {
    format!("${}", path.trim_end_matches(".js").replace('/', "_"))
}

/// The declaration that a line exports, and its name; `None` for all other lines.
fn exported(line: &str) -> Option<(&str, &str)> {
    let declaration = line.strip_prefix("export ")?;
    let (keyword, rest) = declaration.trim_start_matches("async ").split_once(' ')?;
    let name = rest.split(|it: char| !it.is_alphanumeric() && it != '_').next()?;
    (KEYWORDS.contains(&keyword) && !name.is_empty()).then_some((declaration, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: &str = r#"import { one } from "./base/one.js";
import {
  two,
} from "./parts/two.js";
one(two);
"#;

    const TWO: &str = r#"import { one } from "../base/one.js";
import { Three } from "./three.js";
export const two = [one, Three];
"#;

    const JOINED: &str = "// base/one.js
const $base_one = (function () {
async function one() {}
return { one };
})();
// parts/three.js
const $parts_three = (function () {
class Three {}
return { Three };
})();
// parts/two.js
const $parts_two = (function () {
const { one } = $base_one;
const { Three } = $parts_three;
const two = [one, Three];
return { two };
})();
// main.js
const $main = (function () {
const { one } = $base_one;
const {
  two,
} = $parts_two;
one(two);
return {  };
})();
";

    #[test]
    fn each_module_stands_once_after_those_that_it_imports() {
        let script = joined("main.js", |path| match path {
            "main.js" => MAIN,
            "base/one.js" => "export async function one() {}\n",
            "parts/two.js" => TWO,
            "parts/three.js" => "export class Three {}\n",
            _ => "",
        });
        assert_eq!(script, JOINED);
    }

    #[test]
    fn an_export_of_another_form_stays_as_it_is() {
        assert_eq!(exported("export class One {"), Some(("class One {", "One")));
        for other in ["default one;", "{ one };", "let one = 1;", "const { one } = two;"] {
            assert_eq!(exported(&format!("export {other}")), None, "{other}");
        }
    }
}
