/** Looks at how pages show the backquotes in messages, and in texts that must stay as they are. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, MadeCluster } from "./cluster.js";
import { press, shows, visit } from "./visit.js";

/**
 * The text of an element, and the texts of the code in it.
 * @param {import("playwright-core").Locator} element
 */
const read = async (element) => [
  await element.textContent(),
  await element.locator("code").allTextContents(),
];

test("names in backquotes are code on each page", async () => {
  const cluster = new MadeCluster();
  const text = "`parse` does not reach its server: run `gear-node logs 12`";
  const shown = text.replaceAll("`", "");
  const expected = [shown, ["parse", "gear-node logs 12"]];
  const [incident] = answer("Incidents").incidents;
  const refusal = { status: 409, problem: { code: "refused", detail: text } };
  cluster.apps[0].reason = text;
  Object.assign(cluster.answers, {
    "GET incidents": { incidents: [{ ...incident, text }], missing: [] },
    "GET apps/11/why": { text, windows: [] },
    "GET apps/11/versions": [{ ...answer("VersionInfo"), app: 11, reason: text }],
    "GET apps/11/logs": { logs: [], missing: [text] },
    "GET apps/11/savepoints": refusal,
    "GET apps/11/quarantine": refusal,
    "GET nodes/1001/processes": refusal,
    "POST apps/11/stop": refusal,
  });
  await visit({ cluster }, async (page) => {
    const tabs = ["time", "versions", "logs", "epochs", "quarantine", "history"];
    for (const at of ["", "apps", "apps/12", "nodes/1001", ...tabs.map((it) => `apps/11/${it}`)]) {
      // The sentence of the last page must not count for this one.
      await page.evaluate("location.hash = '#/masters'");
      await page.getByRole("heading", { name: "Masters", level: 1 }).waitFor();
      await page.evaluate(`location.hash = '#/${at}'`);
      assert.deepEqual(await read(page.locator("bdi", { hasText: shown }).first()), expected, at);
      assert.doesNotMatch(await page.locator("main").innerText(), /`/, at);
    }
    await press(page, "Stop");
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    assert.deepEqual(await read(page.locator("dialog .problem")), expected);
  });
});

test("names are code in the help of a job, in a preview and in a notice", async () => {
  const cluster = new MadeCluster();
  const notes = ["`seen` starts without state"];
  cluster.answers["POST apps/12/rollback/preview"] = { ...answer("ChangePreview"), notes };
  cluster.answers["POST apps/12/rollback"] = { ...answer("Submitted"), note: notes[0] };
  await visit({ cluster, at: "#/apps/12/versions" }, async (page) => {
    await page.getByRole("row", { name: "app 11" }).getByRole("button").click();
    assert.deepEqual(await read(page.locator(".notes")), ["seen starts without state", ["seen"]]);
    await press(page, "Return");
    assert.equal(await page.locator(".notice code").textContent(), "seen");
    await page.evaluate("location.hash = '#/submit'");
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    const help = page.locator(".said", { hasText: "together" });
    assert.deepEqual(await read(help), ["Count The and the together", ["The", "the"]]);
  });
});

test("only pairs of backquotes become code, and what they hold stays text", async () => {
  const cluster = new MadeCluster();
  const log = "it exited with code 1; the end of its log: no `x`";
  /** @type {[string, string, string[]][]} */
  const cases = [
    ["`<b>a</b>` and `b`", "<b>a</b> and b", ["<b>a</b>", "b"]],
    ["one ` alone", "one ` alone", []],
    ["it`s `parse`, and `more", "it`s parse, and `more", ["parse"]],
    ["`one (`parse`)", "`one (parse)", ["parse"]],
    ["`` and `a\nb`", "`` and `a\nb`", []],
    ["`\u202ea`", "\u27e8U+202E\u27e9a", ["\u27e8U+202E\u27e9a"]],
    [`\`count\`: ${log}`, `count: ${log}`, ["count"]],
  ];
  const [incident] = answer("Incidents").incidents;
  const incidents = cases.map(([text], at) => ({ ...incident, text, at: incident.at - at }));
  cluster.answers["GET incidents"] = { incidents, missing: [] };
  await visit({ cluster, at: "#/apps/12/history" }, async (page) => {
    for (const [at, [, ...expected]] of cases.entries()) {
      assert.deepEqual(await read(page.locator("td .said").nth(at)), expected);
    }
    assert.equal(await page.locator("td b").count(), 0);
  });
});

test("records, logs, arguments and commands keep their backquotes", async () => {
  const cluster = new MadeCluster();
  const text = "echo `date` now";
  const [log] = answer("Logs").logs;
  const lines = `${text}\nlong ${text} ${"x".repeat(10_000)}\n`;
  cluster.answers["GET apps/12/logs"] = { logs: [{ ...log, text: lines }], missing: [] };
  cluster.answers["GET apps/12/versions"] = [{ ...answer("VersionInfo"), arguments: [text] }];
  await visit({ cluster, at: "#/apps/12/logs" }, async (page, mock) => {
    mock.records = [
      JSON.stringify({ operator: "parse", error: `cannot read ${text}`, bytes: text }),
    ];
    await page.getByText(text, { exact: true }).waitFor();
    await shows(page, `long ${text}`);
    await page.getByRole("link", { name: "Quarantine", exact: true }).click();
    assert.deepEqual(await read(page.locator(".records pre")), [text, []]);
    await shows(page, `cannot read ${text}`);
    await page.getByRole("link", { name: "Versions" }).click();
    await page.getByRole("cell", { name: `'${text}'` }).waitFor();
    await press(page, "Change the app");
    await page.locator(".command pre", { hasText: text }).waitFor({ state: "attached" });
  });
});
