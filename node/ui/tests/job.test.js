/**
 * The dashboard of a real job in one process: open it, watch the job, stop it.
 *
 * `GEAR_PROGRAMS` is the folder of the built programs, such as `target/debug`. The test needs the
 * example `late_events` there, and is skipped without the variable.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { browser } from "./browser.js";
import { startJob } from "./job.js";
import { PROGRAMS } from "./nodes.js";

const ARGUMENTS = ["--readings", "100000000", "--rate", "1000"];
/** Time for each step, on a busy machine. */
const STEP_MS = 60_000;

test("the page of a real job", { skip: !PROGRAMS && "GEAR_PROGRAMS is not set" }, async () => {
  const chromium = await browser();
  const job = startJob("late_events", ARGUMENTS);
  try {
    const page = await chromium.newPage();
    page.setDefaultTimeout(STEP_MS);
    /** @type {string[]} */
    const errors = [];
    page.on("pageerror", (error) => errors.push(String(error)));
    await page.goto(await job.address());

    // The source reads some 1,000 records a second, and the page says so.
    await page.getByRole("button", { name: /^sensors source .* running$/ }).waitFor();
    await page.getByRole("row", { name: /^sensors .* (9\d\d|1\.\d\d\s?k)\/s/ }).waitFor();
    await page.getByRole("link", { name: "Epochs" }).click();
    await page.getByText("Usual duration").waitFor();
    await page.getByRole("button", { name: "Stop", exact: true }).click();
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    await page.getByText("\u25a0 stopped").first().waitFor();
    assert.equal(await job.exit, 130, job.said());
    assert.deepEqual(errors, []);
  } finally {
    await chromium.close();
    await job.end();
  }
});
