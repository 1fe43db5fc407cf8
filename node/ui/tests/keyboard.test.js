/** Drives the dashboard with the keyboard alone. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { press, shows, until, visit } from "./visit.js";

test("the keyboard is enough", async () => {
  await visit({}, async (page) => {
    await shows(page, "Nothing needs attention.");
    await page.keyboard.press("g");
    await page.keyboard.press("a");
    await page.getByRole("heading", { name: "Apps" }).waitFor();
    await page.getByRole("link", { name: "web-clicks" }).focus();
    await page.keyboard.press("Enter");
    await press(page, "Show the cause");
    await page.locator("[data-id='2']:focus").waitFor();
    await page.keyboard.press("ArrowLeft");
    await page.locator("[data-id='1']:focus").waitFor();
    await page.keyboard.press("?");
    await page.locator("dialog").waitFor();
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
    await page.locator("[data-id='1']:focus").waitFor();
    await page.getByRole("button", { name: /^parse operator .* held back/ }).waitFor();
    await page.keyboard.press("Enter");
    // The charts below the graph have a heading of the same name.
    const panel = page.getByRole("complementary", { name: "Chosen processor" });
    await panel.getByRole("heading", { name: "parse" }).waitFor();
    await page.keyboard.press("Escape");
    await panel.waitFor({ state: "detached" });
    await page.keyboard.press("/");
    await page.keyboard.type("geo");
    await page.getByText("1 of 7").waitFor();
    assert.match(page.url(), /processors-filter=geo/);
    await page.getByRole("button", { name: "Stop" }).focus();
    await page.keyboard.press("Enter");
    await page.locator("dialog").waitFor();
    await page.keyboard.press("Escape");
    await page.locator("dialog").waitFor({ state: "detached" });
    await page.getByRole("button", { name: "Stop" }).and(page.locator(":focus")).waitFor();
  });
});

test("the focus is where the next key is of use", async () => {
  await visit({ token: "gear_1" }, async (page) => {
    await page.locator("input[type=password]:focus").waitFor();
    await page.keyboard.type("gear_1");
    await page.keyboard.press("Enter");
    await shows(page, "Nothing needs attention.");
    await page.keyboard.press("s");
    await page.locator("dialog input:focus").waitFor();
    await page.keyboard.type("web-clicks");
    await page.locator("dialog").getByRole("link", { name: "web-clicks" }).waitFor();
    await page.keyboard.press("ArrowDown");
    await page.locator("dialog a:focus", { hasText: "web-clicks" }).waitFor();
    await page.keyboard.press("Enter");
    // The link that led here is gone.
    await page.locator("main:focus").waitFor();
    await page.getByRole("button", { name: /^parse operator/ }).focus();
    await page.keyboard.press("Enter");
    await page.locator(".panel").getByRole("button", { name: "Close" }).focus();
    await page.keyboard.press("Enter");
    await page.locator("[data-id='1']:focus").waitFor();
    await page.getByRole("button", { name: /^Tasks/ }).focus();
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: /^Held back/ }).focus();
    await page.keyboard.press("Shift+Enter");
    await page.waitForURL(/processors-sort=-tasks%2C-blocked/);
  });
});

test("a second column sorts behind one that was chosen in the same frame", async () => {
  await visit({ at: "#/apps/12" }, async (page) => {
    await page.getByRole("button", { name: /^Held back/ }).waitFor();
    await page.evaluate(`{
      const all = [...document.querySelectorAll("th button")];
      for (const [title, shiftKey] of [["Tasks", false], ["Held back", true]]) {
        const button = all.find((it) => it.textContent.startsWith(title));
        button.dispatchEvent(new MouseEvent("click", { shiftKey, bubbles: true }));
      }
    }`);
    assert.match(page.url(), /processors-sort=-tasks%2C-blocked/);
  });
});

test("the list of processors leads to what is known about one, and back", async () => {
  const phone = { viewport: { width: 360, height: 700 }, hasTouch: true, isMobile: true };
  for (const view of [{ viewport: { width: 1280, height: 600 } }, phone]) {
    await visit({ at: "#/apps/12", view }, async (page) => {
      const row = page.getByRole("button", { name: "alerts", exact: true });
      await row.click();
      const panel = page.getByRole("complementary", { name: "Chosen processor" });
      await panel.getByRole("heading", { name: "alerts" }).waitFor();
      const top = "document.querySelector('.panel').getBoundingClientRect().top";
      await until(page, `${top} > 0 && ${top} < innerHeight / 2`);
      await panel.getByRole("button", { name: "Close" }).click();
      await row.and(page.locator(":focus")).waitFor();
    });
  }
});
