/** Joins the modules of the dashboard into one script, as `node/src/dashboard/bundle.rs` does. */

import { readFileSync } from "node:fs";
import { posix } from "node:path";

const UI = new URL("../", import.meta.url);
const IMPORT = /^import (\{[^}]*\}) from "([^"]+)";$/gm;
const EXPORT = /^export ((?:async )?(?:class|const|function) (\w+))/gm;

/** The path of a module that another one imports. @param {string} path @param {string} from */
const resolved = (path, from) => posix.join(posix.dirname(path), from);

/** The variable with what a module exports. @param {string} path */
const variable = (path) => `$${path.replace(/\.js$/, "").replaceAll("/", "_")}`;

/**
 * The script of a module, after those that it imports.
 * @param {string} [path] @param {Set<string>} [added] the modules that the script has already
 * @returns {string}
 */
export function joined(path = "main.js", added = new Set()) {
  if (added.has(path)) return "";
  added.add(path);
  const text = readFileSync(new URL(path, UI), "utf8");
  const before = [...text.matchAll(IMPORT)].map(([, , from]) =>
    joined(resolved(path, from), added),
  );
  const exports = [...text.matchAll(EXPORT)].map(([, , name]) => name);
  const body = text
    .replace(IMPORT, (_, names, from) => `const ${names} = ${variable(resolved(path, from))};`)
    .replace(EXPORT, "$1");
  const head = `// ${path}\nconst ${variable(path)} = (function () {\n`;
  return `${before.join("")}${head}${body}return { ${exports.join(", ")} };\n})();\n`;
}
