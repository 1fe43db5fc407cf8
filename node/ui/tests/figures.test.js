/** Drives pages in moments in which a figure could be wrong and look as if it were right. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, crowded, MadeCluster } from "./cluster.js";
import { pause } from "./nodes.js";
import { figure, hide, hold, press, shows, until, visit } from "./visit.js";

test("an app that runs and does not get on needs attention", async () => {
  const cluster = new MadeCluster();
  const [clicks, invoices] = cluster.apps;
  clicks.reason = "the last restart: signal 9";
  await visit({ cluster }, async (page, { tell }) => {
    await shows(page, "Nothing needs attention.");
    clicks.reason = "`visits` does not reach its server";
    invoices.epoch_age_seconds = 300;
    tell();
    await shows(page, "does not reach its server");
    await shows(page, /Its epoch has been open for 5\smin/);
    assert.equal(await page.getByText("Nothing needs attention.").count(), 0);
  });
});

test("an app that quarantines records needs attention for an hour", async () => {
  const cluster = new MadeCluster();
  const [clicks, invoices] = cluster.apps;
  const before = (/** @type {number} */ minutes) => Math.floor(Date.now() / 1000) - 60 * minutes;
  clicks.quarantined_at = before(10);
  invoices.quarantined_at = before(61);
  cluster.nodes[2].suspected = true;
  await visit({ cluster }, async (page, { tell }) => {
    const matters = page.locator(".matters li");
    await matters.first().getByText("does not answer").waitFor();
    await matters
      .nth(1)
      .getByText(/web-clicks.* Last time: 10\smin ago/)
      .waitFor();
    assert.equal(await matters.count(), 2);
    await matters.nth(1).getByRole("link", { name: "Show" }).click();
    await page.waitForURL("**/#/apps/12/quarantine");
    clicks.quarantined_at = before(62);
    cluster.nodes[2].suspected = false;
    tell();
    await page.getByRole("link", { name: "Now" }).click();
    await shows(page, "Nothing needs attention.");
  });
});

test("a browser whose clock is wrong shows the ages that the cluster knows", async () => {
  await visit({ at: "#/apps/12/time" }, async (page) => {
    await shows(page, /5\.5\ss behind the clock/);
    await page.evaluate(() => {
      const now = Date.now;
      Date.now = () => now() + 3_600_000;
    });
    for (let look = 0; look < 2; look++) await page.waitForResponse("**/apps/12/view");
    await shows(page, /5\.5\ss behind the clock/);
    // The app was submitted three hours ago.
    await shows(page, /^3\sh ago by anna$/);
  });
});

test("an app that has ended shows its last report, and not as that of the next run", async () => {
  const cluster = new MadeCluster();
  const last = cluster.at("GET", "apps/12/view");
  cluster.answers["GET apps/9/view"] = { ...last, records: 777 };
  await visit({ cluster, at: "#/apps/nightly-report" }, async (page, { tell }) => {
    await shows(page, "The app has ended. These figures are from shortly before.");
    assert.equal(await figure(page, "Records read").textContent(), "777");
    await page.getByRole("button", { name: /^geo-lookup operator .* ended$/ }).waitFor();
    // The next run waits for room, and has not read anything yet.
    const [, , before] = cluster.apps;
    const reason = "there is no room";
    cluster.apps.unshift({ ...before, app: 16, state: "waiting", reason, ended_at: null });
    tell();
    await shows(page, reason);
    await until(page, "!/777/.test(document.querySelector('.facts')?.textContent ?? '777')");
  });
});

test("the page of a failed app says how it can go on", async () => {
  const cluster = new MadeCluster().withTrouble();
  await visit({ cluster, at: "#/apps/14" }, async (page, { tell }) => {
    await shows(page, "When you have corrected the cause, restart the app.");
    cluster.apps.push({ ...cluster.apps[0], app: 16, state: "running", reason: "" });
    tell();
    await page.getByRole("link", { name: "App 16" }).click();
    await page.waitForURL("**/#/apps/16");
    // Its epochs commit, and the page says when the last one did.
    await page.locator(".facts > div", { hasText: /^Last epoch8\d\d, / }).waitFor();
  });
});

test("a rounded number is exact under the pointer", async () => {
  await visit({ at: "#/apps/12?processor=3" }, async (page) => {
    const state = page
      .locator(".panel")
      .locator("div", { hasText: /^State/ })
      .locator("dd");
    assert.match((await state.textContent()) ?? "", /^466\sMiB$/);
    assert.equal(await state.getAttribute("title"), "489,000,000");
    await page.locator("figcaption strong[title*=',']").first().waitFor();
  });
});

test("tasks that are down do not look as if they ran", async () => {
  const cluster = new MadeCluster();
  const query = new URLSearchParams({ tasks: "sessions" });
  const view = cluster.at("GET", "apps/12/view", query, "");
  view.tasks[3].state = "down";
  cluster.answers["GET apps/12/view"] = view;
  await visit({ cluster, at: "#/apps/12/tasks?of=sessions" }, async (page, { tell }) => {
    await page.getByRole("row", { name: /^sessions 3 .*down/ }).waitFor();
    await page.getByRole("row", { name: /^sessions 2 .*running/ }).waitFor();
    await page.getByLabel("Cells show").selectOption("State size");
    await page.getByRole("img", { name: "8 tasks by state size" }).waitFor();
    cluster.apps[0].state = "finished";
    tell();
    await shows(page, "The app has ended.");
    await page.getByLabel("Processor").selectOption("parse");
    await shows(page, "Known only while the app runs.");
    assert.equal(await page.getByText("sessions 3").count(), 0);
  });
});

test("a large graph waits only a moment for its edges", async () => {
  await visit({ cluster: crowded() }, async (page) => {
    await hold(page, "apps/12/dag");
    await page.evaluate("location.hash = '#/apps/12'");
    await page.locator(".graph .box").first().waitFor();
  });
});

test("the cells of tasks turn grey with their table", async () => {
  await visit({ at: "#/apps/12/tasks" }, async (page, { cluster }) => {
    await page.locator(".strip").waitFor();
    assert.equal(await page.locator(".old .strip").count(), 0);
    cluster.answers["GET apps/12/live"] = { status: 503, problem: {} };
    await page.locator(".old .strip").waitFor();
    assert.equal(await page.locator("section.old").count(), 0);
  });
});

test("what processes use is called old while their node does not say it", async () => {
  const cluster = new MadeCluster();
  const [path, detail] = ["GET nodes/1001/processes", "node 1001 cannot be reached"];
  await visit({ cluster, at: "#/nodes/1001" }, async (page) => {
    const memory = page.getByRole("columnheader", { name: "Memory" });
    // A page that is shown again asks at once.
    const ask = async () => {
      await hide(page, true);
      await hide(page, false);
    };
    await memory.waitFor();
    const command = await page.locator(".command pre").last().textContent();
    assert.match(command ?? "", /^curl http:\S+\/api\/v1\/nodes\/1001\/processes$/);
    assert.equal(await page.locator("main .old").count(), 0);
    cluster.answers[path] = { status: 502, problem: { detail } };
    await ask();
    await shows(page, `Memory and cores are old: ${detail}`);
    await page.locator("main .old", { has: memory }).first().waitFor();
    delete cluster.answers[path];
    await ask();
    await page.getByText(detail).waitFor({ state: "detached" });
    assert.equal(await page.locator("main .old").count(), 0);
  });
});

test("a page with a defect says so, and the others go on", async () => {
  const cluster = new MadeCluster();
  const view = cluster.at("GET", "apps/12/view");
  cluster.answers["GET apps/12/view"] = { ...view, processors: null };
  const visited = visit({ cluster, at: "#/apps/12" }, async (page) => {
    await shows(page, "cannot show this page");
    await page.getByRole("link", { name: "Nodes" }).click();
    await shows(page, "10.0.0.1:7400");
  });
  // The console of the browser has the error, too.
  await assert.rejects(visited, /null/);
});

test("a log has its colours, and its times in the zone of the page", async () => {
  const logs = answer("Logs");
  const time = "2026-07-01T10:00:00.123456Z";
  logs.logs[0].text = `\u001b[2m${time}\u001b[0m \u001b[33mWARN\u001b[0m <b>late</b>\n`;
  const cluster = new MadeCluster();
  cluster.answers["GET apps/12/logs"] = logs;
  const view = { timezoneId: "Europe/Berlin" };
  await visit({ cluster, at: "#/apps/12/logs", view }, async (page) => {
    await shows(page, "2026-07-01 12:00:00.123456 WARN <b>late</b>");
    await page.locator(".log .ansi-3").getByText("WARN").waitFor();
    await shows(page, "To read them, add --bytes 12000000 to the command below.");
    await press(page, "Local time");
    await shows(page, `${time} WARN <b>late</b>`);
  });
});

test("a log that is not followed says how old it is", async () => {
  await visit({ at: "#/apps/12/logs" }, async (page) => {
    await shows(page, "epoch 812 is committed");
    await page.evaluate(() => {
      const now = Date.now;
      Date.now = () => now() + 120_000;
    });
    const age = page.getByText(/^As of 2\smin ago$/);
    await age.waitFor();
    await press(page, "Read again");
    await age.waitFor({ state: "detached" });
  });
});

test("a browser can show more pages than it has connections to a node", async () => {
  await visit({ at: "#/apps/12" }, async (page, mock) => {
    const others = await Promise.all(Array.from({ length: 7 }, () => page.context().newPage()));
    for (const it of [page, ...others]) {
      await it.goto(`${mock.url}#/apps/12`);
      await it.getByRole("button", { name: /^geo-lookup operator/ }).waitFor();
      await shows(it, "\u25cf live");
    }
    assert.equal(mock.listening(), 1, "they share a stream");
    // The next one listens when this one is closed.
    await page.close();
    for (let looks = 0; mock.listening() !== 1; looks++) {
      assert(looks < 100, "another page listens");
      await pause(50);
    }
    mock.cluster.apps[0].name = "renamed";
    mock.tell();
    for (const it of others) await shows(it, "renamed");
  });
});

test("a page that is opened while the node is lost says how old its figures are", async () => {
  await visit({}, async (page, mock) => {
    await shows(page, "\u25cf live");
    mock.cluster.answers["GET events"] = { status: 502, problem: { detail: "the proxy is lost" } };
    mock.cut();
    await shows(page, "the proxy is lost");
    const other = await page.context().newPage();
    await other.addInitScript(() => {
      const now = Date.now;
      Date.now = () => now() + 60_000;
    });
    await other.goto(mock.url);
    await shows(other, /not connected, [67]\d\ss old/);
    await other.locator(".page.old").getByText("Running apps").waitFor();
  });
});

test("a page that waits for a lost node does not grow", async () => {
  const cluster = new MadeCluster();
  cluster.answers["GET events"] = { status: 502, problem: {} };
  await visit({ cluster }, async (page) => {
    await page.addInitScript(() => {
      const seen = { kept: 0 };
      const { addEventListener: add, removeEventListener: remove } = AbortSignal.prototype;
      Object.assign(AbortSignal.prototype, {
        /** @param {Parameters<typeof add>} given */
        addEventListener(...given) {
          seen.kept += 1;
          add.apply(this, given);
        },
        /** @param {Parameters<typeof remove>} given */
        removeEventListener(...given) {
          seen.kept -= 1;
          remove.apply(this, given);
        },
      });
      // Pauses are shorter, so that the page tries it often.
      const after = globalThis.setTimeout;
      const sooner = (/** @type {() => void} */ run, /** @type {number} */ pause) =>
        after(run, pause / 50);
      Object.assign(globalThis, { seen, setTimeout: sooner });
    });
    await page.reload();
    for (let look = 0; look < 12; look++) await page.waitForResponse("**/api/v1/events");
    const kept = Number(await page.evaluate("seen.kept"));
    assert(kept < 5, `the page has ${kept} listeners`);
  });
});

test("a page listens for itself if its browser forbids that pages share a stream", async () => {
  await visit({}, async (page, mock) => {
    await page.addInitScript(() => {
      navigator.locks.request = () => Promise.reject(new Error("forbidden"));
    });
    await page.reload();
    await shows(page, "\u25cf live");
    assert.equal(mock.listening(), 1);
  });
});

test("a click on what holds event time leads to its tasks", async () => {
  await visit({ at: "#/apps/12/time" }, async (page) => {
    await page.getByRole("row", { name: /^clicks\s.*holds event time/ }).waitFor();
    await page.locator("p", { hasText: "holds it: its last" }).getByRole("link").click();
    await page.waitForURL("**/#/apps/12/tasks?of=clicks&tasks-sort=watermark");
    await page.getByRole("row", { name: /^clicks 0\s/ }).waitFor();
  });
});

test("a phone has room for what a broken connection says", async () => {
  const view = { viewport: { width: 360, height: 700 }, hasTouch: true, isMobile: true };
  await visit({ token: "gear_1", view }, async (page, { cluster, cut }) => {
    await page.getByLabel("Token").fill("gear_1");
    await press(page, "Sign in");
    await shows(page, "\u25cf live");
    cluster.answers["GET events"] = { status: 502, problem: { detail: "the proxy is lost" } };
    cut();
    await shows(page, /not connected, \d/);
    const width = Number(await page.evaluate("document.documentElement.scrollWidth"));
    assert(width <= 360, `the page is ${width} pixels wide`);
  });
});

test("tasks that have not run yet are starting, and lost ones are down", async () => {
  const cluster = new MadeCluster();
  const view = cluster.at("GET", "apps/12/view");
  view.regions = [{ state: "down", tasks: 28, failures: 0 }];
  // Their executors have not reported yet, or do not report any more.
  for (const it of view.processors) Object.assign(it, { tasks: 0, down: it.parallelism });
  let change = { committed: 0, recoveries: 0 };
  Object.defineProperty(cluster.answers, "GET apps/12/view", {
    get: () => ({ ...view, ...change, at: Date.now() / 1000 }),
  });
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await shows(page, "28 tasks are starting from the beginning.");
    await page.getByRole("button", { name: /^parse operator .* starting$/ }).waitFor();
    assert.equal(await page.locator("main .failed").count(), 0);
    change = { committed: 812, recoveries: 1 };
    await shows(page, "28 tasks are down and waiting to start again from epoch 812.");
    await page.getByRole("button", { name: /^parse operator .* down$/ }).waitFor();
  });
});

test("the tasks of a sink that waits for its target are not called held back", async () => {
  const cluster = new MadeCluster();
  const sink = { name: "visits", kind: "sink", parallelism: 4, rate: 900, blocked: 0.5 };
  // The other one has no edges, too.
  cluster.graphs[12] = { processors: [sink, { ...sink, name: "alerts" }], edges: [] };
  await visit({ cluster, at: "#/apps/12/tasks" }, async (page) => {
    await shows(page, /visits waits 50\s% of the time for what it writes to/);
    await page.getByRole("row", { name: /^visits 0 .*holds others back/ }).waitFor();
  });
});

test("a proxy that wants a person to sign in is not taken for a lost node", async () => {
  const reason = "a proxy that wants you to sign in: load the page again.";
  await visit({}, async (page, { cluster, cut }) => {
    await shows(page, "\u25cf live");
    cluster.answers["GET events"] = { location: "/sign-in" };
    cut();
    await shows(page, reason);
    delete cluster.answers["GET events"];
    await shows(page, "\u25cf live");
    // Others answer with the page itself.
    await page.route("**/api/v1/events", (route) =>
      route.fulfill({ contentType: "text/html", body: "<!doctype html>Sign in" }),
    );
    cut();
    await shows(page, reason);
  });
});

test("old figures are grey, and what is not a figure stays as it is", async () => {
  const cluster = new MadeCluster();
  const last = cluster.at("GET", "apps/12/view");
  cluster.answers["GET apps/9/view"] = last;
  await visit({ cluster }, async (page, { cut }) => {
    const colour = () => page.evaluate("getComputedStyle(document.querySelector('dd')).color");
    await shows(page, "\u25cf live");
    const fresh = await colour();
    await page.evaluate("location.hash = '#/apps/9'");
    await page.locator("section.old").waitFor();
    await page.getByRole("link", { name: "Versions" }).click();
    await shows(page, "Change the app");
    assert.equal(await page.locator("section.old").count(), 0);
    cluster.answers["GET events"] = { status: 502, problem: { detail: "the proxy is lost" } };
    cut();
    await page.locator("section.old").waitFor();
    await page.getByRole("link", { name: "Now" }).click();
    await page.locator(".page.old").getByText("Running apps").waitFor();
    assert.notEqual(await colour(), fresh);
  });
});

test("of many causes, the worst is shown, and the others if a person asks", async () => {
  const cluster = new MadeCluster();
  const shares = [0.2, 0.4, 0.9, 0.3, 0.5];
  const like = { parallelism: 1, rate: 5 };
  cluster.graphs[12] = {
    processors: shares.flatMap((blocked, at) => [
      { ...like, name: `in-${at}`, kind: "source", blocked },
      { ...like, name: `out-${at}`, kind: "sink", blocked: 0, queue: 9000 },
    ]),
    edges: shares.map((_, at) => [2 * at, 2 * at + 1]),
  };
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await page.locator(".why li").first().getByText("out-2").waitFor();
    const last = page.locator(".why li", { hasText: "out-0" });
    assert(!(await last.isVisible()));
    // The other one is about quarantined records.
    await page.getByText("2 more reasons").click();
    await last.waitFor();
    await press(page, "Show the cause");
    await page.locator("[data-id='5']:focus").waitFor();
  });
});

test("the times in a sentence of a node are in the zone of the page", async () => {
  const cluster = new MadeCluster();
  const text = "the window until 2026-07-01T10:00:00Z waits for day-2026-07-01T10:00:00Z.log";
  cluster.answers["GET apps/12/why"] = { text, windows: [] };
  const view = { timezoneId: "Europe/Berlin" };
  await visit({ cluster, at: "#/apps/12/time", view }, async (page) => {
    await shows(page, /until 1 Jul 2026.+ 12:00:00 .+ waits for day-2026-07-01T10:00:00Z\.log/);
    await press(page, "Local time");
    await shows(page, /until 1 Jul 2026.+ 10:00:00 UTC waits/);
  });
});

test("the list of apps shows that epochs commit, however many there are", async () => {
  const cluster = new MadeCluster();
  await visit({ cluster, at: "#/apps" }, async (page, { tell }) => {
    await page.getByRole("cell", { name: "20,411", exact: true }).waitFor();
    cluster.apps[1].committed += 1;
    tell();
    await page.getByRole("cell", { name: "20,412", exact: true }).waitFor();
  });
});

test("an empty cluster says what to do next", async () => {
  const cluster = new MadeCluster();
  cluster.apps = [];
  await visit({ cluster }, async (page) => {
    await shows(page, "0 apps on 3 nodes.");
    await page.getByRole("link", { name: "Submit a job" }).click();
    await shows(page, "built for the machines of the nodes");
  });
});

test("a page asks again for the leader if the node does not answer", async () => {
  await visit({}, async (page, { cluster }) => {
    await page.addInitScript(() => {
      const after = AbortSignal.timeout;
      AbortSignal.timeout = (pause) => after.call(AbortSignal, pause / 50);
    });
    await page.route("**/ready", () => {}, { times: 1 });
    cluster.waits = "the masters have no leader";
    await page.reload();
    await shows(page, "the masters have no leader");
  });
});
