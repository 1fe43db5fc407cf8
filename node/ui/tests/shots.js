/**
 * Takes pictures of all pages, for people to look at:
 * `node/ui/tests/start shots.js FOLDER [PATTERN]`
 *
 * The pattern chooses pictures by their names, such as `^graph-light-1440`.
 */

import { mkdirSync } from "node:fs";
import { join } from "node:path";

import { browser } from "./browser.js";
import { MadeCluster, warehouse } from "./cluster.js";
import { serve } from "./server.js";

const FOLDER = process.argv[2] ?? "shots";
const PATTERN = new RegExp(process.argv[3] ?? "");
/** Pages that are open at once. */
const AT_ONCE = 12;
const PAGES = {
  now: "#/",
  apps: "#/apps",
  nodes: "#/nodes",
  node: "#/nodes/1001",
  masters: "#/masters",
  submit: "#/submit",
  open: "#/open",
  graph: "#/apps/12",
  processor: "#/apps/12/graph?processor=2",
  epochs: "#/apps/12/epochs",
  tasks: "#/apps/12/tasks",
  time: "#/apps/12/time",
  quarantine: "#/apps/12/quarantine",
  logs: "#/apps/12/logs",
  history: "#/apps/12/history?span=120",
  processes: "#/apps/12/processes",
  versions: "#/apps/12/versions",
  "graph-500": "#/apps/11",
  failed: "#/apps/14",
  waiting: "#/apps/15",
  "sign-in": "#/",
  change: "#/apps/12/versions",
  lost: "#/apps/12",
};

/** @typedef {Awaited<ReturnType<typeof serve>>} Mock */
/**
 * What happens on a page before its picture. Each of these has a mock of its own.
 * @type {Record<string, (page: import("playwright-core").Page, mock: Mock) => Promise<void>>}
 */
const SCENES = {
  "sign-in": async (page, mock) => {
    mock.token = "gear_1";
    await page.reload();
    await page.getByLabel("Token").waitFor();
  },
  change: async (page) => {
    await page.getByRole("button", { name: "Change the app" }).click();
    await page.getByLabel("--scores").check();
    await page.getByLabel("Replace only these operators").fill("scores");
    await page.getByText("The new version takes over").waitFor();
    await page.getByText("As a command").last().click();
    await page.evaluate("scrollTo(0, 0)");
  },
  lost: async (page, mock) => {
    await page.getByRole("slider", { name: "Queues" }).waitFor();
    mock.close();
    await page.locator(".app.old").waitFor();
  },
};

mkdirSync(FOLDER, { recursive: true });
const cluster = new MadeCluster().withTrouble();
cluster.graphs[11] = warehouse(99);
const mock = await serve({ cluster });
const chromium = await browser();
const wanted = /** @type {const} */ (["light", "dark"]).flatMap((theme) =>
  [1440, 390].flatMap((width) =>
    Object.entries(PAGES).map(([name, at]) => ({
      theme,
      width,
      at,
      scene: SCENES[name],
      name: `${name}-${theme}-${width}`,
    })),
  ),
);
const left = wanted.filter((it) => PATTERN.test(it.name));
while (left.length > 0) {
  const work = await Promise.all(
    left.splice(0, AT_ONCE).map(async ({ theme, width, at, scene, name }) => {
      // Pages of one context share the six connections that a browser opens to a server.
      const context = await chromium.newContext({
        colorScheme: theme,
        viewport: { width, height: width > 700 ? 900 : 800 },
      });
      const page = await context.newPage();
      const own = scene ? await serve() : null;
      await page.goto((own ?? mock).url + at);
      if (own) await scene(page, own);
      return { context, page, name, own };
    }),
  );
  // Rates need a few looks at the counters.
  await new Promise((resolve) => setTimeout(resolve, 4500));
  for (const { context, page, name, own } of work) {
    await page.screenshot({ path: join(FOLDER, `${name}.png`), fullPage: true });
    await context.close();
    own?.close();
  }
}
await chromium.close();
mock.close();
