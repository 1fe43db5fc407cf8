/** Drives the page of quarantined records, against a made cluster. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { indented } from "../pages/record.js";
import { MadeCluster } from "./cluster.js";
import { figure, hold, press, shows, until, visit } from "./visit.js";

const AT = "#/apps/12/quarantine";

test("a list of quarantined records says how old it is, and what is new", async () => {
  const cluster = new MadeCluster();
  await visit({ cluster, at: AT }, async (page) => {
    await shows(page, "3 records could not be processed");
    await page.evaluate(() => {
      const now = Date.now;
      Date.now = () => now() + 120_000;
    });
    await shows(page, /^As of 2\smin ago$/);
    const view = cluster.at("GET", "apps/12/view");
    cluster.answers["GET apps/12/view"] = { ...view, quarantined: view.quarantined + 5 };
    await shows(page, "5 more records have been quarantined since.");
    // After an action, the list is read again.
    const isRead = page.waitForRequest("**/apps/12/quarantine");
    await press(page, "Delete");
    await page.locator("dialog").getByRole("button", { name: "Delete" }).click();
    await isRead;
    await page.getByText("have been quarantined since.").waitFor({ state: "detached" });
  });
});

test("records do not look new if the app reports only after they were read", async () => {
  await visit({}, async (page) => {
    const go = await hold(page, "apps/12/view");
    await page.evaluate((at) => (location.hash = at), AT);
    await shows(page, "3 records could not be processed");
    await page.getByRole("button", { name: "Read again" }).waitFor();
    go();
    await until(page, "/\\d/.test(document.querySelector('.facts dd')?.textContent ?? '')");
    assert.match((await figure(page, "Records read").textContent()) ?? "", /\d/);
    assert.equal(await page.getByText("been quarantined since").count(), 0);
  });
});

test("a record is shown as text, as JSON and byte by byte", async () => {
  await visit({ at: AT }, async (page, mock) => {
    const bytes = '{"user":12345678901234567890,"tags":[]}';
    const hex = Buffer.from(bytes).toString("hex");
    const entry = { operator: "parse", partition: "clicks-2", position: "offset 7", error: "no" };
    mock.records = [JSON.stringify({ ...entry, record_type: "Click", bytes, hex })];
    await press(page, "Read again");
    await shows(page, "from clicks-2, at offset 7, type Click");
    await page.getByLabel("Show as").selectOption("JSON");
    // The number is as long as it was.
    await shows(page, /"user": 12345678901234567890,\s+"tags": \[\]/);
    await page.getByLabel("Show as").selectOption("Bytes");
    await shows(page, /0000 {2}7b 22 75 73 65 72 .* \{"user":12345678/);
  });
});

test("JSON gets lines, and its texts stay as they are", () => {
  const text = '{"a":{},"b":[1.50,"x\\" }"]}';
  assert.equal(indented(text), '{\n  "a": {},\n  "b": [\n    1.50,\n    "x\\" }"\n  ]\n}');
  assert(indented("[".repeat(30_000)).length < 2_000_000, "its size is bounded");
});

test("the records with one error are replayed or deleted, and no others", async () => {
  const cluster = new MadeCluster();
  await visit({ cluster, at: AT }, async (page, { asked, tell }) => {
    const row = page.getByRole("row", { name: /geo-lookup/ });
    const dialog = page.locator("dialog");
    await row.getByRole("button", { name: "Replay these" }).click();
    await dialog.getByText("1 record of geo-lookup: 300.1.1.1 is not an address").waitFor();
    await dialog.getByRole("button", { name: "Replay" }).click();
    await shows(page, /\d rejected again/);
    await row.getByRole("button", { name: "Delete these" }).click();
    await dialog.getByRole("button", { name: "Delete" }).click();
    await shows(page, "2 records deleted. 1 kept: their task has ended.");
    const paths = asked.map((it) => it.path);
    assert.deepEqual(paths, [
      "apps/12/quarantine/groups/1f/replay",
      "apps/12/quarantine/groups/1f/drop",
    ]);
    // Only tasks take single records out, and this app has none any more.
    Object.assign(cluster.find("12") ?? {}, { state: "finished" });
    tell();
    await page.getByRole("button", { name: "Delete these" }).first().waitFor({ state: "detached" });
  });
});

test("a question about all records says so, although those of one operator are shown", async () => {
  await visit({ at: AT }, async (page) => {
    await page.getByLabel("Operator").selectOption("parse");
    await press(page, "Delete");
    await page.locator("dialog").getByText("3 records, of all operators.").waitFor();
  });
});

test("an app that has ended offers no replay, and says what to do", async () => {
  const cluster = new MadeCluster();
  await visit({ cluster, at: "#/apps/9/quarantine" }, async (page, { tell }) => {
    await shows(page, "The app has finished, so it cannot replay its records.");
    await page.getByRole("button", { name: "Delete", exact: true }).waitFor();
    assert.equal(await page.getByRole("button", { name: "Replay" }).count(), 0);
    Object.assign(cluster.find("9") ?? {}, { state: "stopped" });
    tell();
    await shows(page, "Restart it, or open its next version, and replay the records there.");
    assert.equal(await page.getByRole("button", { name: "Replay" }).count(), 0);
  });
});
