/** Saves the state of an app as a file, and opens it on another cluster. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { MadeCluster } from "./cluster.js";
import { press, shows, visit } from "./visit.js";

/** @param {string} text */
const file = (text) => ({ name: "app.json", mimeType: "", buffer: Buffer.from(text) });

/** The file that the page of an app saves. */
async function saved() {
  let text = "";
  await visit({ at: "#/apps/12/history" }, async (page) => {
    await shows(page, "killed by signal 9");
    const download = page.waitForEvent("download");
    await press(page, "save this state");
    text = readFileSync(await (await download).path(), "utf8");
  });
  return text;
}

test("the state of an app can be looked at without its cluster", async () => {
  const text = await saved();
  assert(!text.includes("expected value at line 1"), "the file has no records");
  assert(!text.includes("invoices"), "the file has no other apps");
  const cluster = new MadeCluster();
  cluster.apps = [];
  await visit({ cluster, at: "#/open" }, async (page, mock) => {
    for (const wrong of ["{", "{}", '{"format":"gear-dashboard-1"}', text.slice(0, 1000)]) {
      await page.getByLabel("File").setInputFiles(file(wrong));
      await shows(page, "This file is not the state of an app");
    }
    await shows(page, "\u25cf live");
    await page.getByLabel("File").setInputFiles(file(text));
    await page.getByRole("button", { name: /^parse operator .* held back/ }).waitFor();
    await shows(page, /^\u25a0 saved on /);
    const stop = page.getByRole("button", { name: "Stop" });
    assert(await stop.isDisabled());
    assert.match((await stop.getAttribute("title")) ?? "", /shows a file/);
    const before = mock.served();
    for (const [tab, part] of Object.entries({
      Tasks: "sessions 7",
      Epochs: "before-upgrade",
      Logs: "The page shows a file",
      History: "killed by signal 9",
      Quarantine: "The page shows a file",
    })) {
      await page.getByRole("link", { name: tab }).click();
      await shows(page, part);
    }
    assert.equal(mock.served(), before, "the page asks no cluster");
    await press(page, "Close the file");
    await shows(page, "there is no app 12");
  });
});

test("an object in a file does not become a part of the page", async () => {
  const state = JSON.parse(await saved());
  state.answers.apps[0].restarts = { tag: "a", props: { href: "#/" }, children: ["Sign in"] };
  await visit({ at: "#/open" }, async (page) => {
    await page.getByLabel("File").setInputFiles(file(JSON.stringify(state)));
    await shows(page, "[object Object]");
    assert.equal(await page.getByRole("link", { name: "Sign in" }).count(), 0);
  });
});
