/** Drives the tables of the dashboard: their order, their columns, and their copies. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { asText } from "../parts/columns.js";
import { crowded, MadeCluster } from "./cluster.js";
import { drawn, press, shows, until, visit } from "./visit.js";

/** The first cells of a table. @param {import("playwright-core").Page} page */
const names = (page) => page.locator("tbody tr td:nth-child(2)").allTextContents();

test("a second column decides among equal rows", async () => {
  const cluster = new MadeCluster();
  const [clicks, invoices] = cluster.apps;
  cluster.apps.push({ ...invoices, app: 21, name: "orders", restarts: 7 });
  await visit({ cluster, at: "#/apps" }, async (page) => {
    await shows(page, clicks.name);
    await page.getByRole("button", { name: /^State/ }).click();
    await page.getByRole("button", { name: /^Restarts/ }).click({ modifiers: ["Shift"] });
    assert.match(decodeURIComponent(page.url()), /apps-sort=-?state,-restarts$/);
    await drawn(page);
    assert.deepEqual((await names(page)).slice(-3), ["orders", clicks.name, invoices.name]);
    await page.reload();
    await shows(page, clicks.name);
    assert.deepEqual((await names(page)).slice(-3), ["orders", clicks.name, invoices.name]);
  });
});

test("rows keep their places while one of them has the focus", async () => {
  const cluster = new MadeCluster();
  const [clicks, invoices] = cluster.apps;
  await visit({ cluster, at: "#/apps?apps-sort=-records" }, async (page, { tell }) => {
    const link = page.getByRole("link", { name: invoices.name });
    await link.focus();
    for (const [rate, order] of /** @type {const} */ ([
      [500, [invoices.name, clicks.name]],
      [600, [clicks.name, invoices.name]],
    ])) {
      clicks.records_per_second = rate * 1000;
      tell();
      await page.getByRole("cell", { name: RegExp(`^${rate}\\sk/s$`) }).waitFor();
      assert.deepEqual((await names(page)).slice(0, 2), order);
      await link.blur();
    }
  });
});

test("a person chooses the columns of a table, and copies it", async () => {
  await visit({ at: "#/apps" }, async (page) => {
    await press(page, "Columns");
    await page.getByLabel("Restarts").uncheck();
    await page.getByRole("columnheader", { name: "Restarts" }).waitFor({ state: "detached" });
    await page.reload();
    await shows(page, "Columns, 1 hidden");
    // A browser without a clipboard saves a file.
    await page.evaluate(() => {
      Object.defineProperty(navigator, "clipboard", { value: undefined });
    });
    const download = page.waitForEvent("download");
    await press(page, "Copy");
    const [head, first] = readFileSync(await (await download).path(), "utf8").split("\n");
    assert(!head.includes("Restarts") && head.startsWith("App\tName\tState\t"), head);
    assert.match(first, /^1[12]\t(invoices|web-clicks)\trunning\t/);
  });
});

test("a link shows as many rows as its sender has seen", async () => {
  await visit({ cluster: crowded(), at: "#/apps" }, async (page) => {
    for (const shown of [100, 200, 300]) {
      await shows(page, `Show more: ${shown} of 1,003`);
      assert.equal((await names(page)).length, shown);
      if (shown < 300) await page.getByRole("button", { name: "Show more" }).click();
    }
    await page.reload();
    await shows(page, "Show more: 300 of 1,003");
  });
});

test("a text of a user does not become a formula in a spreadsheet", () => {
  /** @type {import("../parts/table.js").Column<string | number>[]} */
  const columns = [{ id: "it", title: "It", value: (row) => row }];
  const rows = ["=1+1", "@a", "a\tb\nc", "\u202ex", -7];
  assert.equal(asText(columns, rows), "It\n'=1+1\n'@a\na b c\n\u27e8U+202E\u27e9x\n-7");
});

test("apps, nodes and processors are found by a part of their names", async () => {
  await visit({ at: "#/apps/12" }, async (page) => {
    await shows(page, /geo-lookup/);
    const field = page.locator("dialog input:focus");
    await page.keyboard.press("s");
    await field.waitFor();
    await page.keyboard.type("look");
    await page.keyboard.press("Enter");
    const panel = page.getByRole("complementary", { name: "Chosen processor" });
    await panel.getByRole("heading", { name: "geo-lookup" }).waitFor();
    await press(page, "Find");
    await field.waitFor();
    await page.keyboard.type("0.2:74");
    await page.locator("dialog").getByRole("link", { name: "10.0.0.2:7400" }).click();
    await page.waitForURL("**/#/nodes/1002");
    await page.locator("dialog").waitFor({ state: "detached" });
  });
});

test("Enter leads to what was typed, also before the page has shown it", async () => {
  await visit({ at: "#/apps" }, async (page) => {
    await shows(page, "web-clicks");
    await press(page, "Find");
    await page.locator("dialog input:focus").evaluate((field) => {
      Object.assign(field, { value: "invoices" });
      field.dispatchEvent(new Event("input"));
      field.dispatchEvent(new globalThis.KeyboardEvent("keydown", { key: "Enter" }));
    });
    await page.waitForURL("**/#/apps/11");
  });
});

test("the first page says what has happened lately on the cluster, and who did it", async () => {
  await visit({}, async (page) => {
    const name = /web-clicks savepoint before-upgrade was taken anna 10\.0\.0\.1:7400/;
    await page.getByRole("row", { name }).waitFor();
    await page.getByRole("row", { name: /new leader .* became the leader in term 7/ }).waitFor();
  });
});

test("the way back leads to the same row, and away from a question", async () => {
  await visit({ cluster: crowded(), at: "#/apps" }, async (page, { asked }) => {
    const app = page.getByRole("link", { name: "app-150", exact: true });
    await app.click();
    await page.waitForURL("**/#/apps/150");
    await until(page, "document.documentElement.scrollTop === 0");
    await press(page, "Stop");
    await page.locator("dialog").waitFor();
    await page.goBack();
    await page.locator("dialog").waitFor({ state: "detached" });
    await app.waitFor();
    await until(page, "document.documentElement.scrollTop > 500");
    assert.deepEqual(asked, []);
  });
});
