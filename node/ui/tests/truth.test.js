/** Drives pages in which a fault could look healthy, or something healthy like a fault. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, MadeCluster } from "./cluster.js";
import { drawn, figure, hide, hold, press, shows, visit } from "./visit.js";

test("an app that makes no progress is not called running on any page", async () => {
  const cluster = new MadeCluster();
  Object.assign(cluster.apps[0], { condition: "stalled", halt: { cause: "failure", seconds: 42 } });
  const why = /Its tasks have been down or restarting for 42\ss\./;
  await visit({ cluster }, async (page) => {
    await page.locator(".matters li", { hasText: "stalled" }).getByText(why).waitFor();
    assert.equal(await figure(page, "Running apps").textContent(), "1");
    await page.getByRole("link", { name: "Apps", exact: true }).click();
    const first = page.locator("tbody tr", { hasText: why });
    await first.locator(".sign.failed", { hasText: "stalled" }).waitFor();
    await first.getByRole("link").click();
    await page.locator(".app .heading .failed", { hasText: "stalled" }).waitFor();
    await shows(page, why);
  });
});

test("tasks that are down show in the state of the app before the list has it", async () => {
  const cluster = new MadeCluster();
  const view = cluster.at("GET", "apps/12/view");
  const regions = [{ state: "down", tasks: 28, failures: 0 }];
  cluster.answers["GET apps/12/view"] = { ...view, regions };
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await page.locator(".app .heading").getByText("recovering").waitFor();
    // After a change, tasks start again although none has failed this time.
    const halt = { cause: "start", seconds: 1 };
    cluster.answers["GET apps/12/view"] = { ...view, at: view.at + 1, regions, halt };
    await page.locator(".app .heading").getByText("starting").waitFor();
    assert.equal(await page.locator("main .failed").count(), 0);
  });
});

test("nothing asks for a token after the sign-in", async () => {
  for (const at of ["#/", "#/apps/12/history"]) {
    await visit({ token: "gear_1", at }, async (page) => {
      await page.getByLabel("Token").fill("gear_1");
      const go = await hold(page, "events");
      await press(page, "Sign in");
      await page.getByLabel("Token").waitFor({ state: "detached" });
      await drawn(page);
      assert.equal(await page.getByText("does not know the token").count(), 0, at);
      go();
      await shows(page, "savepoint before-upgrade was taken");
      assert.equal(await page.locator(".problem, .banner").count(), 0, at);
    });
  }
});

test("a task has the host of its executor", async () => {
  const cluster = new MadeCluster();
  const [like] = cluster.nodes[0].worker.processes;
  cluster.nodes.forEach((it, at) => {
    it.worker.processes = [{ ...like, app: 12, executor: at + 1, node: it.node }];
  });
  await visit({ cluster, at: "#/apps/12/tasks?of=parse" }, async (page) => {
    const row = page.getByRole("row", { name: /^parse 1 / });
    await row.getByRole("link", { name: "10.0.0.2:7400" }).click();
    await page.waitForURL("**/#/nodes/1002");
  });
});

test("charts go on across versions, with a mark at each change", async () => {
  const cluster = new MadeCluster();
  const now = Math.floor(Date.now() / 1000);
  const history = (/** @type {number[]} */ before, /** @type {number} */ rate) => ({
    ...answer("AppHistory"),
    at: before.map((it) => now - it),
    records_in_per_second: [rate, rate],
  });
  const version = answer("VersionInfo");
  const rescaled = [{ at: now - 10, processor: "parse", from: 2, to: 4 }];
  Object.assign(cluster.answers, {
    "GET apps/12/versions": [
      { ...version, app: 9, arguments: [] },
      { ...version, app: 12 },
    ],
    "GET apps/9/history": history([200, 101], 777),
    "GET apps/12/history": { ...history([100, 0], 888), rescaled },
  });
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await page.locator(".marks").getByText("App 12 continues with other arguments").waitFor();
    await page.locator(".marks").getByText("parse: 4 tasks instead of 2").waitFor();
    const chart = page.getByRole("slider", { name: "Records read" });
    assert.equal(await chart.locator(".mark.change").count(), 2);
    await chart.focus();
    for (let step = 0; step < 2; step++) {
      await page.keyboard.press("ArrowLeft");
      await drawn(page);
    }
    assert.match((await chart.getAttribute("aria-valuetext")) ?? "", /777/);
  });
});

test("a decision of the autoscaler stands above the app and in its charts, as text", async () => {
  const cluster = new MadeCluster();
  const now = Date.now() / 1000;
  const decisions = [{ at: now - 10, text: "more executors cannot help: <b>x</b> is hot" }];
  Object.assign(cluster.answers, {
    "GET autoscaling": { apps: [{ app: 12, min: 2, max: 16, wanted: 3, held: true, decisions }] },
    "GET apps/12/history": { ...answer("AppHistory"), at: [now - 100, now], executors: [2, 3] },
  });
  await visit({ cluster, at: "#/apps/12/history" }, async (page) => {
    await page.locator("header.app").getByText("<b>x</b> is hot").waitFor();
    await page.locator("header.app").getByText("2 to 16, held").waitFor();
    await page
      .locator(".charts")
      .getByText(/Executors/)
      .first()
      .waitFor();
    await page.locator(".marks").getByText("<b>x</b> is hot").waitFor();
  });
});

test("what has ended as planned is not red", async () => {
  const cluster = new MadeCluster();
  const [exit] = answer("Incidents").incidents;
  cluster.answers["GET incidents"] = { incidents: [{ ...exit, planned: true }], missing: [] };
  const [, , node] = cluster.nodes;
  node.suspected = true;
  Object.assign(node.worker, { alive: false, drains: true, processes: [] });
  await visit({ cluster }, async (page) => {
    await shows(page, "ended as planned");
    await shows(page, "10.0.0.3:7400 has ended after its work had moved");
    assert.equal(await page.locator(".failed, .badge").count(), 0);
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    await page.getByRole("row", { name: /^10.0.0.3:7400 .*stopped/ }).waitFor();
  });
});

test("nodes show their ways to each other and to the store, and their clocks", async () => {
  const cluster = new MadeCluster();
  const checkup = answer("ClusterCheckup");
  cluster.answers["GET checkup"] = checkup;
  await visit({ cluster }, async (page) => {
    await page.locator(".matters").getByText("cannot use the checkpoint store").waitFor();
    assert.equal(await page.getByText("Nothing needs attention.").count(), 0);
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    const row = page.getByRole("row", { name: /^10.0.0.2:7400 .*0 of 1 .*fails 42\ss behind/ });
    await row.getByRole("link").click();
    const peer = page.getByRole("row", { name: /^10.0.0.1:7400 .*heard/ });
    await peer.getByTitle("10.0.0.1:7500: no answer within 2 s").waitFor();
    // What has worked a while ago may fail now.
    cluster.answers["GET checkup"] = { status: 503, problem: { detail: "it takes too long" } };
    await hide(page, true);
    await hide(page, false);
    await shows(page, "The nodes were not checked: it takes too long");
    assert.equal(await peer.count(), 0);
  });
});
