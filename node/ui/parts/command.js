/** Shows what a panel asks for as commands, so that people can put it into scripts. */

import { quoted } from "../base/arguments.js";
import { address, token } from "../base/rest.js";
import { store } from "../base/store.js";
import { visible } from "../base/text.js";
import { h } from "../base/view.js";

/**
 * The node that serves a page, as `--cluster` takes it. Its scheme keeps a token from being sent in
 * clear text, and its folder leads through a proxy.
 * @param {string} page the address of the page
 */
export function clusterAt(page) {
  return new URL(".", page).href.replace(/\/$/, "");
}

/**
 * What a request sends. `body` is its JSON. `program` is a file that the nodes need first, with the
 * digest under which they store it.
 * @typedef {{body?: unknown, program?: {name: string, binary: string} | null}} Sent
 */

/**
 * @param {string} method @param {string | null} path null if there is no valid request yet
 * @param {string | null} gear the arguments of `gear-node`; null if it has no such command
 * @param {Sent} [sent]
 */
export function asCommand(method, path, gear, { body, program } = {}) {
  const at = ` --cluster ${quoted(clusterAt(document.baseURI))}`;
  const header = token() ? ` -H "Authorization: Bearer $GEAR_TOKEN"` : "";
  // Options stand before the arguments of a job.
  const own = store.isJob ? null : gear?.replace(/^\S+/, (command) => command + at);
  const verb = method === "GET" ? "" : ` -X ${method}`;
  const json = body
    ? ` -H 'Content-Type: application/json' -d ${quoted(JSON.stringify(body))}`
    : "";
  // Without -g and the folder, curl reads brackets in a name as a pattern, and `-` as its input.
  const upload =
    program &&
    `curl${header} -g -T ${quoted(`./${program.name}`)} ` +
      quoted(address(`binaries/${program.binary}`));
  const lines = [
    own && `gear-node ${own}`,
    own && body && "\n# The same with curl:",
    upload,
    path !== null && `curl${verb}${header}${json} ${quoted(address(path))}`,
  ];
  return h(
    "details",
    { class: "command" },
    h("summary", null, "As a command"),
    h("pre", { tabindex: "0" }, visible(lines.filter(Boolean).join("\n"))),
  );
}
