/** Starts the browser that drives the tests. */

import { existsSync } from "node:fs";

import { chromium } from "playwright-core";

const PLACES = [
  "/usr/bin/chromium",
  "/usr/bin/chromium-browser",
  "/usr/bin/google-chrome",
  "/usr/bin/chromium-headless-shell",
];

export function browser() {
  const executablePath = process.env.GEAR_TEST_BROWSER ?? PLACES.find((it) => existsSync(it));
  if (!executablePath) {
    throw new Error(
      "Chromium is missing: apt-get install chromium, or name one in GEAR_TEST_BROWSER",
    );
  }
  // Tests run as root in containers, where Chromium's own sandbox cannot start.
  return chromium.launch({
    executablePath,
    args: process.getuid?.() === 0 ? ["--no-sandbox"] : [],
  });
}
