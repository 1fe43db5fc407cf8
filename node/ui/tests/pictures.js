/**
 * Takes the pictures of the README, from the example `demo`:
 * `GEAR_PROGRAMS=target/debug node/ui/tests/start pictures.js`
 *
 * If `pngquant` is installed, it makes the files smaller.
 */

import { spawnSync } from "node:child_process";
import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { browser } from "./browser.js";
import { startJob } from "./job.js";
import { pause } from "./nodes.js";

const FOLDER = fileURLToPath(new URL("../../../docs/images", import.meta.url));
/** Has room for the main figures in one row, and for the whole charts. */
const VIEW = { width: 1320, height: 732 };
/** Time for a few reports, from which the page knows its rates. */
const SETTLE_MS = 4500;

/** Time in which the demo fills the charts. */
const HISTORY_MS = 120_000;

const job = startJob("demo", []);
const address = await job.address();
await pause(HISTORY_MS);
const chromium = await browser();
for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
  const context = await chromium.newContext({ colorScheme, viewport: VIEW });
  const page = await context.newPage();
  await page.goto(address);
  await page.getByRole("slider", { name: "Queues" }).waitFor();
  await pause(SETTLE_MS);
  const path = `${FOLDER}/dashboard-${colorScheme}.png`;
  await page.screenshot({ path });
  await context.close();
  spawnSync("pngquant", ["--force", "--ext", ".png", "--skip-if-larger", "256", "--", path]);
  process.stdout.write(`${path}: ${Math.ceil(statSync(path).size / 1000)} KB\n`);
}
await chromium.close();
await job.end();
