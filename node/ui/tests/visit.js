/** Opens the dashboard of a made cluster in a real browser, for the tests of its pages. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after, before } from "node:test";

import { browser } from "./browser.js";
import { serve } from "./server.js";

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {import("playwright-core").BrowserContextOptions} View */

/** Time that a page has for what a test waits for, on a busy machine. */
export const WAIT_MS = 20_000;
/** @type {import("playwright-core").Browser} */
let chromium;
before(async () => {
  chromium = await browser();
});
after(() => chromium.close());

/**
 * Opens the dashboard of a made cluster. The test fails if the page has an error, or if the content
 * security policy had to forbid something.
 * @param {Parameters<typeof serve>[0] & {at?: string, view?: View}} options
 * @param {(page: Page, mock: Awaited<ReturnType<typeof serve>>) => Promise<void>} check
 */
export async function visit({ at = "#/", view, ...options }, check) {
  const mock = await serve(options);
  const context = await chromium.newContext({ viewport: { width: 1280, height: 900 }, ...view });
  const page = await context.newPage();
  page.setDefaultTimeout(WAIT_MS);
  /** @type {string[]} */
  const errors = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    if (/policy|trusted/i.test(message.text())) errors.push(message.text());
  });
  try {
    await page.goto(mock.url + at);
    await check(page, mock);
  } finally {
    await context.close();
    mock.close();
  }
  assert.deepEqual(errors, []);
}

/** Waits until the page shows a text. @param {Page} page @param {string | RegExp} text */
export const shows = (page, text) => page.getByText(text).first().waitFor();

/**
 * Waits until an expression is true in the page. The content security policy forbids the browser's
 * own way to wait for one.
 * @param {Page} page @param {string} expression
 */
export async function until(page, expression) {
  const end = Date.now() + WAIT_MS;
  while (!(await page.evaluate(expression))) {
    assert(Date.now() < end, `this has not become true: ${expression}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/**
 * Waits until the page has drawn what has happened so far. It draws in its next frame, and a graph
 * fits itself to its size in the frame after that.
 * @param {Page} page
 */
export const drawn = (page) =>
  page.evaluate(
    () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))),
  );

/**
 * Makes the page believe that its tab is hidden, or visible again.
 * @param {Page} page @param {boolean} hidden
 */
export const hide = (page, hidden) =>
  page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);

/**
 * Holds requests back until the returned function is called.
 * @param {Page} page @param {string} path
 */
export async function hold(page, path) {
  let go = () => {};
  const held = new Promise((resolve) => {
    go = () => resolve(undefined);
  });
  await page.route(`**/api/v1/${path}`, async (route) => {
    await held;
    await route.continue();
  });
  return go;
}

/** The value of a figure with this name. @param {Page} page @param {string} name */
export const figure = (page, name) =>
  page.locator(".facts > div", { has: page.getByText(name, { exact: true }) }).locator("dd");

/** @param {Page} page @param {string} name */
export const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/**
 * What axe finds wrong for people who do not see well. The page must do without its policy.
 * @param {Page} page
 */
export async function complaints(page) {
  if (!(await page.evaluate("'axe' in globalThis"))) await page.evaluate(AXE);
  await drawn(page);
  const found = /** @type {{violations: any[]}} */ (await page.evaluate("axe.run()"));
  return found.violations.map(({ id, nodes: [{ html, failureSummary }] }) =>
    [id, html.slice(0, 300), failureSummary].join(" "),
  );
}
