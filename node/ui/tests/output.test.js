/** Drives the page that shows the last records of a sink, against a made cluster. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { pause } from "./nodes.js";
import { press, shows, visit } from "./visit.js";

test("records stay text, and a page that is paused or left asks for none", async () => {
  await visit({ at: "#/apps/12" }, async (page) => {
    let asked = 0;
    await page.route("**/output?sink=*", (route) => {
      asked += 1;
      const text = `<b>${route.request().url().split("=")[1]}</b> 18446744073709551615`;
      const record = { task: 0, received_us: 1e15, event_time_us: null, text, cut: true };
      return route.fulfill({ json: { records: [record] } });
    });
    const staysSilent = async () => {
      const before = asked;
      await pause(3500);
      assert(asked <= before + 1, "only a request that was under way may arrive");
    };
    await page.getByRole("link", { name: "Output" }).click();
    await shows(page, "<b>visits</b> 18446744073709551615\u2026");
    assert.equal(await page.locator("section b").count(), 0);
    await press(page, "Pause");
    await staysSilent();
    await page.getByLabel("Sink").selectOption("alerts");
    await shows(page, "<b>alerts</b>");
    await page.getByRole("link", { name: "Epochs" }).click();
    await staysSilent();
  });
});
