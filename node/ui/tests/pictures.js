/**
 * Takes the pictures of the README, from a made cluster: `node/ui/tests/start pictures.js`
 *
 * If `pngquant` is installed, it makes the files smaller.
 */

import { spawnSync } from "node:child_process";
import { statSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { browser } from "./browser.js";
import { pause } from "./nodes.js";
import { serve } from "./server.js";

const FOLDER = fileURLToPath(new URL("../../../docs/images", import.meta.url));
/** Has room for the main figures in one row, and for the whole charts. */
const VIEW = { width: 1320, height: 714 };
/** Time for a few reports, from which the page knows its rates. */
const SETTLE_MS = 4500;

const mock = await serve();
const chromium = await browser();
for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
  const context = await chromium.newContext({ colorScheme, viewport: VIEW });
  const page = await context.newPage();
  await page.goto(`${mock.url}#/apps/12`);
  await page.getByRole("slider", { name: "Queues" }).waitFor();
  await pause(SETTLE_MS);
  const path = `${FOLDER}/dashboard-${colorScheme}.png`;
  await page.screenshot({ path });
  await context.close();
  spawnSync("pngquant", ["--force", "--ext", ".png", "--skip-if-larger", "256", "--", path]);
  process.stdout.write(`${path}: ${Math.ceil(statSync(path).size / 1000)} KB\n`);
}
await chromium.close();
mock.close();
