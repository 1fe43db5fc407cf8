//! The files of the dashboard, which are a part of the program.
//!
//! They have no secrets, so a browser gets them without a token.

use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64;

use crate::dashboard::bundle::joined;

/// What the pages may load and do: only files and requests of their own server, and no script that
/// is written into a page. Without this, a mistake in a page could let a job's text run as code.
pub(crate) const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src \
                                 'self' data:; connect-src 'self'; base-uri 'none'; form-action \
                                 'none'; frame-ancestors 'self'; require-trusted-types-for \
                                 'script'";

/// The page that loads the others.
pub(crate) const INDEX: &str = "index.html";
/// The module of that page, which imports all others.
const MAIN: &str = "main.js";

/// A file of the dashboard.
#[derive(Clone, Copy)]
pub(crate) struct File {
    /// Its path in the folder `ui`.
    path: &'static str,
    pub(crate) content: &'static str,
    /// True if nothing else ever has the address under which it was requested.
    is_final: bool,
}

/// The folder below `ui` in which this version of the files is. A browser keeps what is there, and
/// does not ask for each file whether it has changed.
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let files = FILES.iter().map(|file| file.content);
    let all: String = files.chain([SCRIPT.as_str()]).collect();
    format!("{:016x}", xxh3_64(all.as_bytes()))
});

/// The first page, which names the files of this version.
static FIRST: LazyLock<String> =
    LazyLock::new(|| content(INDEX).replace("\"ui/", &format!("\"ui/{}/", *VERSION)));

/// The module of the first page with all that it imports. Otherwise, a browser would have to ask
/// for 60 files before it could show anything.
static SCRIPT: LazyLock<String> = LazyLock::new(|| joined(MAIN, content));

/// The files with these paths, which become a part of the program.
macro_rules! files {
    ($($path:literal)*) => {
        &[$(File {
            path: $path,
            content: include_str!(concat!("../../ui/", $path)),
            is_final: false,
        },)*]
    };
}

const FILES: &[File] = files! {
    "base/apps.js"
    "base/arguments.js"
    "base/events.js"
    "base/format.js"
    "base/memory.js"
    "base/names.js"
    "base/nodes.js"
    "base/poll.js"
    "base/rest.js"
    "base/route.js"
    "base/saved.js"
    "base/store.js"
    "base/text.js"
    "base/view.js"
    "embed.js"
    "graph/boxes.js"
    "graph/cause.js"
    "graph/diff.js"
    "graph/explain.js"
    "graph/figures.js"
    "graph/focus.js"
    "graph/fold.js"
    "graph/layout.js"
    "graph/map.js"
    "graph/model.js"
    "graph/picture.js"
    "graph/topology.js"
    "icon.svg"
    "index.html"
    "main.js"
    "pages/actions.js"
    "pages/app.js"
    "pages/apps.js"
    "pages/change.js"
    "pages/charts.js"
    "pages/checkup.js"
    "pages/difference.js"
    "pages/epochs.js"
    "pages/find.js"
    "pages/graph.js"
    "pages/history.js"
    "pages/incidents.js"
    "pages/job.js"
    "pages/line.js"
    "pages/lineage.js"
    "pages/logs.js"
    "pages/masters.js"
    "pages/metrics.js"
    "pages/node.js"
    "pages/nodes.js"
    "pages/now.js"
    "pages/open.js"
    "pages/output.js"
    "pages/panel.js"
    "pages/processes.js"
    "pages/quarantine.js"
    "pages/record.js"
    "pages/state.js"
    "pages/submit.js"
    "pages/tasks.js"
    "pages/time.js"
    "pages/together.js"
    "pages/versions.js"
    "pages/watch.js"
    "parts/chart.js"
    "parts/choice.js"
    "parts/columns.js"
    "parts/command.js"
    "parts/dialog.js"
    "parts/signs.js"
    "parts/strip.js"
    "parts/table.js"
    "parts/when.js"
    "parts/why.js"
    "style/base.css"
    "style/charts.css"
    "style/graph.css"
    "style/parts.css"
    "theme.js"
};

/// The text of a file as it is in the folder `ui`.
fn content(path: &str) -> &'static str {
    FILES.iter().find(|file| file.path == path).map_or("", |file| file.content)
}

/// True for the folder of any version. While nodes are upgraded behind one address, a page of one
/// node asks another for its files, and gets them as they are there.
fn is_version(folder: &str) -> bool {
    folder.len() == VERSION.len() && folder.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl File {
    /// The file at a path of the folder `ui`.
    pub(crate) fn find(path: &str) -> Option<Self> {
        let (version, path) = match path.split_once('/') {
            Some((version, path)) if is_version(version) => (version, path),
            _ => ("", path),
        };
        let file = FILES.iter().find(|file| file.path == path)?;
        let content = match path {
            INDEX => FIRST.as_str(),
            MAIN => SCRIPT.as_str(),
            _ => file.content,
        };
        Some(Self { content, is_final: version == *VERSION, ..*file })
    }

    /// Identifies its content. Elements in other pages use files whose names stay the same across
    /// versions, so a browser asks each time whether these have changed.
    pub(crate) fn tag(&self) -> String {
        format!("\"{:016x}\"", xxh3_64(self.content.as_bytes()))
    }

    /// The headers of an answer about it.
    pub(crate) fn headers(&self, policy: &str) -> [(&'static str, String); 6] {
        let cached = if self.is_final { "max-age=31536000, immutable" } else { "no-cache" };
        [
            ("etag", self.tag()),
            ("cache-control", cached.into()),
            ("content-type", self.kind().into()),
            ("content-security-policy", policy.into()),
            ("x-content-type-options", "nosniff".into()),
            ("referrer-policy", "no-referrer".into()),
        ]
    }

    fn kind(&self) -> &'static str {
        match self.path.rsplit_once('.') {
            Some((_, "html")) => "text/html; charset=utf-8",
            Some((_, "js")) => "text/javascript; charset=utf-8",
            Some((_, "css")) => "text/css; charset=utf-8",
            Some((_, "svg")) => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The paths of the files below a folder, but not those that only tests and checks read.
    fn walk(folder: &Path, below: &str, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(folder).expect("the folder is there") {
            let entry = entry.expect("it can be read");
            let name = entry.file_name().into_string().expect("names are UTF-8");
            let path = format!("{below}{name}");
            if entry.path().is_dir() {
                if path != "tests" {
                    walk(&entry.path(), &format!("{path}/"), found);
                }
            } else if !name.ends_with(".d.ts") {
                found.push(path);
            }
        }
    }

    #[test]
    fn the_program_has_every_file_of_the_dashboard() {
        let mut found = Vec::new();
        walk(&Path::new(env!("CARGO_MANIFEST_DIR")).join("ui"), "", &mut found);
        found.sort();
        let known: Vec<_> = FILES.iter().map(|file| file.path).collect();
        assert_eq!(known, found, "list them in `FILES`, in order");
    }

    #[test]
    fn a_browser_keeps_the_files_that_the_first_page_names() {
        let first = File::find(INDEX).expect("it is there");
        assert!(first.headers("").contains(&("cache-control", "no-cache".into())));
        let named = first.content.split("\"ui/").skip(1).filter_map(|it| it.split('"').next());
        let named: Vec<_> = named.collect();
        assert!(named.len() > 5 && named.iter().any(|path| path.ends_with("/main.js")));
        let cached = |path: &str| {
            let file = File::find(path).expect("the first page names only files that there are");
            file.headers("").into_iter().find(|(name, _)| *name == "cache-control")
        };
        for path in named {
            let (version, name) = path.split_once('/').expect("it is in a folder");
            let kept = "max-age=31536000, immutable".to_owned();
            assert_eq!(cached(path), Some(("cache-control", kept)), "{path}");
            // A node of another version has its own content under this name.
            let other = format!("{}/{name}", version.chars().rev().collect::<String>());
            for asked in [&other, name] {
                assert_eq!(cached(asked), Some(("cache-control", "no-cache".into())), "{asked}");
            }
        }
    }

    /// A browser would show nothing if one of the modules did not fit into the script.
    #[test]
    fn the_script_has_each_module_before_those_that_import_it() {
        let mut there: Vec<&str> = Vec::new();
        for line in SCRIPT.lines() {
            let is_left = line.starts_with("import ") || line.starts_with("export ");
            assert!(!is_left, "`bundle.rs` does not know this form: {line}");
            if let Some((_, module)) = line.split_once("} = $") {
                let module = module.trim_end_matches(';');
                assert!(there.contains(&module), "{module} imports a module that imports it");
            }
            there.extend(line.strip_prefix("const $").and_then(|it| it.split(' ').next()));
        }
        assert_eq!(there.last(), Some(&"main"));
    }

    /// The browser tests would miss what the policy forbids if they ran with another one.
    #[test]
    fn the_browser_tests_use_the_same_policy() {
        let server = include_str!("../../ui/tests/server.js");
        let joined = server.replace("\" +\n  \"", "");
        assert!(joined.contains(POLICY), "copy the policy to node/ui/tests/server.js");
    }
}
