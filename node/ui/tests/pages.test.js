/** Drives the pages in a real browser, against a made cluster. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, crowded, MadeCluster, warehouse } from "./cluster.js";
import { complaints, figure, hide, hold, press, shows, until, visit } from "./visit.js";

/**
 * Every page, with a text that says that it is complete: it comes with the answers of the node, and
 * the page before does not have it.
 */
const PAGES = {
  "#/": "became the leader in term 7",
  "#/apps": "Submit a job",
  "#/submit": "built for the machines of the nodes",
  "#/open": "saves the state of the app as a file",
  "#/nodes": "Drain",
  "#/nodes/1001": "Certificate expires",
  "#/masters": "3 masters vote",
  "#/apps/12/graph": "Queues",
  "#/apps/12/tasks": "sessions 7",
  "#/apps/12/epochs": "before-upgrade",
  "#/apps/12/time": "Open window of",
  "#/apps/12/quarantine": "expected value at line 1",
  "#/apps/12/logs": "epoch 812 is committed",
  "#/apps/12/history": "killed by signal 9",
  "#/apps/12/processes": "--topic clicks --out /data/visits",
  "#/apps/12/versions": "Change the app",
  "#/apps/14": "app 14",
};
/** The pages that show no text of users, each with one of its own. */
const OWN_TEXTS = {
  "#/": "Running apps",
  "#/submit": "Program",
  "#/open": "Open a file",
  "#/masters": "3 masters vote",
  "#/apps/14": "there is no app",
};

test("every page is there, in a folder of a proxy too", async () => {
  for (const prefix of ["", "/some/prefix"]) {
    await visit({ prefix, cluster: new MadeCluster().withTrouble() }, async (page) => {
      await shows(page, "the model file /models/v7 is missing");
      await page.getByRole("link", { name: "Apps" }).click();
      await shows(page, /^3\sh ago by anna$/);
      await page.getByRole("link", { name: "web-clicks" }).click();
      await shows(page, /geo-lookup/);
      for (const [tab, text] of Object.entries({
        Epochs: "before-upgrade",
        Tasks: "sessions 7",
        "Event time": "holds it: its last record",
        Quarantine: "expected value at line 1",
        Logs: "epoch 812 is committed",
        History: "killed by signal 9",
        Processes: "--topic clicks --out /data/visits",
      })) {
        await page.getByRole("link", { name: tab }).click();
        await shows(page, text);
      }
      await page.getByRole("link", { name: "Masters" }).click();
      await shows(page, "3 masters vote, and 1 does not answer: if another is lost");
      await page.getByRole("link", { name: "Nodes" }).click();
      await page.getByRole("link", { name: "10.0.0.3:7400" }).click();
      await shows(page, "10.0.0.3:7480");
      await page.getByRole("link", { name: "Nodes" }).click();
      const command = await page.locator(".command pre").first().textContent();
      assert.match(command ?? "", RegExp(`^gear-node nodes --cluster http://[^/]+${prefix}\n`));
    });
  }
});

test("each action sends one request, after a question", async () => {
  await visit({ at: "#/apps/12" }, async (page, { asked }) => {
    const sent = async () => {
      await page.locator("dialog").waitFor({ state: "detached" });
      assert.equal(asked.length, 1, JSON.stringify(asked));
      return /** @type {typeof asked[0]} */ (asked.pop());
    };
    await press(page, "Stop");
    await press(page, "Cancel");
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.equal(asked.length, 0);
    await press(page, "Stop");
    await page.locator("dialog").getByRole("button", { name: "Stop" }).dblclick();
    assert.deepEqual(await sent(), {
      method: "POST",
      path: "apps/12/stop",
      body: "",
      key: undefined,
    });
    await shows(page, "app 12 is stopping after one last epoch");

    await press(page, "Kill");
    const kill = page.locator("dialog").getByRole("button", { name: "Kill" });
    assert(await kill.isDisabled());
    await page.getByLabel("write the name of the app").fill("web-clicks");
    await kill.click();
    assert.equal((await sent()).method, "DELETE");

    await press(page, "Savepoint");
    await page.getByLabel("Name").fill("friday/1");
    const take = page.getByRole("button", { name: "Take it" });
    assert(await take.isDisabled());
    await page.getByLabel("Name").fill("friday");
    await take.click();
    assert.equal((await sent()).body, '{"name":"friday"}');

    await page.getByRole("link", { name: "Quarantine" }).click();
    for (const [name, path] of [
      ["Replay", "replay"],
      ["Delete", "drop"],
    ]) {
      await press(page, name);
      await page.locator("dialog").getByRole("button", { name }).click();
      assert.equal((await sent()).path, `apps/12/quarantine/${path}`);
    }

    await press(page, "Restart");
    await page.locator("dialog").getByRole("button", { name: "Restart" }).click();
    assert.match((await sent()).key ?? "", /^[0-9a-f]{32}$/);
    await page.waitForURL("**/#/apps/13");

    await page.getByRole("link", { name: "Nodes" }).click();
    await page.getByRole("button", { name: "Drain" }).first().click();
    await page.locator("dialog").getByRole("button", { name: "Drain" }).click();
    assert.equal((await sent()).path, "nodes/1001/drain");
  });
});

test("the apps that a filter leaves are stopped together", async () => {
  const cluster = new MadeCluster();
  const [first] = cluster.apps;
  for (const app of [20, 21, 22]) cluster.apps.push({ ...first, app, name: `test-${app}` });
  cluster.answers["POST apps/21/stop"] = { status: 409, problem: { code: "refused" } };
  await visit({ cluster, at: "#/apps" }, async (page, { asked }) => {
    await page.getByLabel("Filter apps").fill("test-");
    await press(page, "Stop these 3");
    await page.locator("dialog").getByText("test-22").waitFor();
    // This one ends before the person has answered.
    Object.assign(cluster.find("21") ?? {}, { state: "finished" });
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    await shows(page, "3 apps are stopping or have ended.");
    const paths = asked.map((it) => it.path);
    assert.deepEqual(paths, ["apps/20/stop", "apps/21/stop", "apps/22/stop"]);
  });
});

test("a refusal stays in the question, with its reason", async () => {
  const cluster = new MadeCluster();
  cluster.answers["POST apps/12/stop"] = { status: 503, problem: {} };
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await press(page, "Stop");
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    await page.locator("dialog").getByText("no leader at the moment").waitFor();
    delete cluster.answers["POST apps/12/stop"];
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
  });
});

test("a viewer sees what an operator could do, and cannot do it", async () => {
  const cluster = new MadeCluster();
  cluster.answers["GET whoami"] = { ...answer("Whoami"), role: "viewer" };
  await visit({ cluster, at: "#/apps/12/quarantine" }, async (page, { asked }) => {
    await shows(page, "Your token has the role viewer");
    for (const name of ["Stop", "Kill", "Restart", "Savepoint", "Replay", "Delete"]) {
      assert(await page.getByRole("button", { name, exact: true }).isDisabled(), name);
    }
    await page.getByRole("link", { name: "Logs" }).click();
    await shows(page, "only an operator reads them");
    assert.deepEqual(asked, []);
  });
});

test("a token is asked for, and again when it is revoked", async () => {
  await visit({ token: "gear_1" }, async (page, mock) => {
    await page.getByLabel("Token").fill("gear_\u20ac");
    await press(page, "Sign in");
    assert.equal(await page.locator("input:invalid").count(), 1);
    await page.getByLabel("Token").fill(" gear_0 ");
    await press(page, "Sign in");
    await shows(page, "does not accept this token: it is not complete");
    await page.getByLabel("Token").fill("gear_1");
    await press(page, "Sign in");
    await shows(page, "Nothing needs attention.");
    assert.equal(
      await page.evaluate("document.cookie + localStorage.getItem('gear-token')"),
      "null",
    );
    await page.goto(`${mock.url}#/apps/12`);
    await shows(page, /geo-lookup/);
    mock.token = "gear_2";
    await shows(page, "does not accept your token any more");
    // The last figures stay, in grey.
    assert(await page.locator(".old .title").getByText("geo-lookup").isVisible());
  });
});

test("a stream that breaks is said, and comes back", async () => {
  await visit({}, async (page, mock) => {
    await shows(page, "\u25cf live");
    mock.cluster.answers["GET events"] = { status: 502, problem: { detail: "the proxy is lost" } };
    mock.cut();
    await shows(page, "the proxy is lost");
    await page.locator(".page.old").getByText("Running apps").waitFor();
    delete mock.cluster.answers["GET events"];
    await shows(page, "\u25cf live");
    assert.equal(await page.locator(".page.old").count(), 0);
  });
});

test("charts that get no new points turn grey, while the other figures go on", async () => {
  await visit({ at: "#/apps/12" }, async (page, { cluster }) => {
    await page.getByRole("slider", { name: "Records read" }).waitFor();
    assert.equal(await page.locator(".charts.old").count(), 0);
    cluster.answers["GET apps/12/history"] = { status: 503, problem: {} };
    await page.locator(".charts.old").waitFor();
    assert.equal(await page.locator("section.old").count(), 0);
    delete cluster.answers["GET apps/12/history"];
    await page.locator(".charts.old").waitFor({ state: "detached" });
  });
});

test("figures turn grey if an app master reports nothing new", async () => {
  await visit({ at: "#/apps/12" }, async (page, { cluster }) => {
    await shows(page, /geo-lookup/);
    const last = cluster.at("GET", "apps/12/view");
    cluster.answers["GET apps/12/view"] = last;
    for (let look = 0; look < 2; look++) await page.waitForResponse("**/apps/12/view");
    assert.equal(await page.locator("section.old").count(), 0);
    await page.evaluate(() => {
      const now = Date.now;
      Date.now = () => now() + 11_000;
    });
    await shows(page, /The figures are [1-5]\d\ss old: the app has reported nothing new/);
    await page.locator("section.old").waitFor();
  });
});

test("what a person types stays in its field while messages come and go", async () => {
  await visit({ at: "#/submit" }, async (page, mock) => {
    const { answers } = mock.cluster;
    await shows(page, "\u25cf live");
    await page.getByLabel("Arguments").focus();
    answers["GET events"] = { status: 502, problem: { detail: "the proxy is lost" } };
    mock.cut();
    await shows(page, "the proxy is lost");
    await page.keyboard.type("--for");
    delete answers["GET events"];
    await shows(page, "\u25cf live");
    await page.keyboard.type("mat g a");
    assert.equal(await page.getByLabel("Arguments").inputValue(), "--format g a");

    await page.goto(`${mock.url}#/apps/12/logs`);
    await page.getByLabel("Follow").check();
    await page.getByRole("searchbox").focus();
    answers["GET apps/12/logs"] = { status: 503, problem: { detail: "the log is lost" } };
    await shows(page, "the log is lost");
    delete answers["GET apps/12/logs"];
    await page.getByText("the log is lost").waitFor({ state: "detached" });
    await page.getByRole("searchbox").and(page.locator(":focus")).waitFor();
  });
});

test("a log that is followed shows its new lines", async () => {
  await visit({ at: "#/apps/12/logs" }, async (page, mock) => {
    await shows(page, "epoch 812 is committed");
    await page.getByLabel("Follow").check();
    const logs = answer("Logs");
    logs.logs[0].text = "INFO a line\n".repeat(200);
    mock.cluster.answers["GET apps/12/logs"] = logs;
    const log = "document.querySelector('.log')";
    const isAtEnd = `${log}.scrollTop > ${log}.scrollHeight - ${log}.clientHeight - 2`;
    await until(page, `${log}.childElementCount === 200 && ${isAtEnd}`);
    // A person who reads earlier lines stays there.
    await page.evaluate(`${log}.scrollTop = 0`);
    logs.logs[0].text += "INFO the last line\n";
    await until(page, `${log}.childElementCount === 201`);
    assert.equal(await page.evaluate(`${log}.scrollTop`), 0);
  });
});

test("an app that ends while it is watched says so, with its last epoch", async () => {
  await visit({ at: "#/apps/12" }, async (page, { cluster, tell }) => {
    await shows(page, /geo-lookup/);
    Object.assign(cluster.apps[0], { state: "finished", committed: 99_999 });
    tell();
    await shows(page, "The app has ended. These figures are from shortly before.");
    assert.equal(await figure(page, "Last epoch").textContent(), "99,999");
  });
});

test("a page that names its app goes on with the app that replaces it", async () => {
  await visit({ at: "#/apps/web-clicks/history" }, async (page, { cluster, tell }) => {
    await shows(page, "killed by signal 9");
    const asked = page.waitForRequest("**/incidents?app=13");
    const [before] = cluster.apps;
    cluster.apps.unshift({ ...before, app: 13 });
    before.state = "stopped";
    tell();
    await asked;
  });
});

test("a job in one process has the same page, which stays after its end", async () => {
  const cluster = new MadeCluster();
  cluster.isJob = true;
  cluster.apps = [cluster.apps[0]];
  const options = { cluster, token: "gear_1", at: "#token=gear_1" };
  await visit(options, async (page, { asked, tell, cut }) => {
    await page.getByRole("button", { name: /^geo-lookup operator/ }).waitFor();
    assert(!page.url().includes("gear_1"), "the token does not stay in the address");
    assert.equal(await page.getByRole("link", { name: "Nodes" }).count(), 0);
    assert.equal(await page.getByRole("link", { name: "Logs" }).count(), 0);
    await page.getByRole("link", { name: "Epochs" }).click();
    await shows(page, "Usual duration");
    await press(page, "Stop");
    await page.locator("dialog").getByRole("button", { name: "Stop" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.equal(asked[0].path, "apps/12/stop");
    cluster.answers["GET events"] = { status: 502, problem: {} };
    cut();
    await shows(page, "The job does not answer.");
    delete cluster.answers["GET events"];
    await shows(page, "\u25cf live");
    // Most people look at something else while a job runs.
    await hide(page, true);
    const reason = "41,203 records, 12 epochs, and none in quarantine";
    Object.assign(cluster.apps[0], { state: "finished", reason });
    tell();
    await shows(page, reason);
    cluster.answers["GET events"] = { status: 502, problem: { detail: "the process has ended" } };
    cut();
    await hide(page, false);
    await shows(page, "\u25a0 finished");
    assert.equal(await page.getByText("the process has ended").count(), 0);
  });
});

test("what processes use stays on the page of a node when the cluster changes", async () => {
  await visit({ at: "#/nodes/1001" }, async (page, { cluster, tell }) => {
    await page.getByRole("columnheader", { name: "Memory" }).waitFor();
    // A page that is shown again asks at once. Two answers tell how busy a process is.
    await hide(page, true);
    await hide(page, false);
    await page.getByRole("columnheader", { name: "Cores" }).waitFor();
    cluster.nodes[0].load = 0.77;
    tell();
    await until(page, "/77/.test(document.querySelector('.facts')?.textContent ?? '')");
    assert.equal(await page.getByRole("columnheader", { name: "Cores" }).count(), 1);
  });
});

test("the page of a job takes the token from an address that is opened in its tab", async () => {
  const cluster = new MadeCluster();
  cluster.isJob = true;
  cluster.apps = [cluster.apps[0]];
  await visit({ cluster, token: "gear_1" }, async (page, mock) => {
    for (const token of ["gear_1", "gear_2"]) {
      // With the second token, the job was started again.
      mock.token = token;
      await shows(page, "Open the address that the job has printed.");
      assert.equal(await page.getByText("gear-node token create").count(), 0);
      await page.evaluate((hash) => (location.hash = hash), `#token=${token}`);
      await page.locator(".sign-in").waitFor({ state: "detached" });
      await page.getByRole("button", { name: /^geo-lookup operator/ }).waitFor();
      assert(!page.url().includes(token), "the token does not stay in the address");
    }
  });
});

test("a page says nothing about a cluster that it does not know yet", async () => {
  await visit({}, async (page) => {
    const go = await hold(page, "events");
    await page.reload();
    await shows(page, "\u25cc connecting");
    assert.equal(await figure(page, "Running apps").textContent(), "\u2013");
    assert.equal(await page.getByText("Nothing needs attention.").count(), 0);
    await page.getByRole("link", { name: "Masters" }).click();
    assert.equal(await figure(page, "Leader").textContent(), "\u2013");
    await page.getByRole("link", { name: "Now" }).click();
    go();
    await shows(page, "Nothing needs attention.");
  });
});

test("a page whose modules do not come says what to do", async () => {
  await visit({}, async (page) => {
    await page.route("**/ui/main.js", (route) => route.abort());
    await page.reload();
    await shows(page, "If this text stays, load the page again.");
  });
});

test("a page that was hidden for long shows its figures as old", async () => {
  await visit({ at: "#/apps/12" }, async (page, mock) => {
    await page.getByRole("button", { name: /^parse operator .* held back/ }).waitFor();
    await hide(page, true);
    while (mock.listening() > 0) await new Promise((resolve) => setTimeout(resolve, 20));
    await page.evaluate(() => {
      const now = Date.now;
      Date.now = () => now() + 2 * 3600 * 1000;
    });
    const go = await Promise.all([hold(page, "events"), hold(page, "apps/12/view")]);
    await hide(page, false);
    await shows(page, /waiting for the node, 2\sh old/);
    await shows(page, /The figures are 2\sh old/);
    await page.locator("section.old").waitFor();
    for (const it of go) it();
    await shows(page, "\u25cf live");
    await page.locator("section.old").waitFor({ state: "detached" });
  });
});

test("a hidden page asks for nothing", async () => {
  await visit({ at: "#/apps/12" }, async (page, mock) => {
    await shows(page, /geo-lookup/);
    await hide(page, true);
    while (mock.listening() > 0) await new Promise((resolve) => setTimeout(resolve, 20));
    const before = mock.served();
    await new Promise((resolve) => setTimeout(resolve, 3000));
    assert(mock.served() - before <= 1, "at most a look that was under way");
    await hide(page, false);
    while (mock.listening() === 0) await new Promise((resolve) => setTimeout(resolve, 20));
    await shows(page, "\u25cf live");
  });
});

test("text from users stays text", async () => {
  const name =
    '<img src=x onerror="window.hit=1"><script>window.hit=1</script>\u202egnp.exe\u001b[31m';
  const cluster = new MadeCluster();
  const long = `${name}${"long ".repeat(2_000_000)}`;
  Object.assign(cluster.apps[0], { name, reason: long });
  cluster.nodes[0].worker.labels = { [name]: name };
  cluster.nodes[0].version = name;
  cluster.graphs[12] = {
    processors: [
      { name, kind: "source", parallelism: 1, rate: 5, blocked: 0, operators: name },
      { name: long.slice(0, 100_000), kind: "sink", parallelism: 1, rate: 5, blocked: 0 },
    ],
    edges: [[0, 1]],
  };
  const logs = answer("Logs");
  logs.logs[0].text = `${name}\n${long}`;
  logs.logs[1].process = name;
  logs.logs[1].text = logs.logs[0].text;
  logs.missing = [name];
  cluster.answers["GET apps/12/logs"] = logs;
  const incident = { ...answer("Incidents").incidents[0], text: long, process: name, by: name };
  cluster.answers["GET incidents"] = { incidents: [incident], missing: [long] };
  const version = { ...answer("VersionInfo"), arguments: [name, long], reason: long };
  cluster.answers["GET apps/12/versions"] = [version];
  const groups = [{ operator: name, error: long, records: 3 }];
  cluster.answers["GET apps/12/quarantine"] = { ...answer("QuarantineSummary"), groups };
  const detail = answer("SavepointInfo");
  cluster.answers["GET apps/12/savepoints"] = [{ ...detail, name, from: name }];
  const holder = { processor: name, source: name, partition: name };
  const waits = { ...answer("AppWhy").windows[0], ...holder };
  cluster.answers["GET apps/12/why"] = { text: name, windows: [waits] };
  // A report that does not change would count as old.
  Object.defineProperty(cluster.answers, "GET apps/12/view", {
    get: () => {
      const view = cluster.at("GET", "apps/12/view");
      return { ...view, min_clock: { ...view.min_clock, ...holder, since_seconds: 40 } };
    },
  });
  await visit({ cluster, at: "#/apps/12" }, async (page, mock) => {
    mock.records = [JSON.stringify({ operator: name, error: name, bytes: long }), "{broken"];
    for (const at of Object.keys(PAGES)) {
      await page.goto(mock.url + at);
      await shows(page, OWN_TEXTS[at] ?? "<img src=x");
    }
    await page.goto(`${mock.url}#/apps/12/time`);
    await page.locator(".calm strong", { hasText: "<img src=x" }).waitFor();
    const windows = page.getByRole("region", { name: "windows" });
    await windows.getByText("<img src=x").first().waitFor();
    await page.goto(`${mock.url}#/apps/12/quarantine`);
    await shows(page, "more characters: save them all");
    await shows(page, /too long for the page/);
    await shows(page, /\u27e8U\+202E\u27e9gnp\.exe\u241b\[31m/);
    await page.goto(`${mock.url}#/apps/12/logs`);
    await page.locator(".log").getByText("window.hit=1").first().waitFor();
    assert.equal(await page.evaluate("window.hit"), undefined);
    assert.equal(await page.locator("img, body script, iframe").count(), 0);
  });
});

test("a phone shows the cause first, and can stop an app", async () => {
  const view = { viewport: { width: 360, height: 700 }, hasTouch: true, isMobile: true };
  await visit({ at: "#/apps/12", view }, async (page, { asked }) => {
    await page.getByRole("row").nth(1).getByText("holds others back").waitFor();
    for (const [at, text] of Object.entries(PAGES)) {
      await page.evaluate((hash) => (location.hash = hash), at);
      await shows(page, text);
      // A phone makes its window as wide as the page, so that only the number tells.
      const wide = await page.evaluate("document.documentElement.scrollWidth - 360");
      assert(Number(wide) <= 0, `${at} is ${wide} pixels too wide`);
    }
    await page.evaluate("location.hash = '#/apps/12'");
    await page.getByRole("button", { name: "Stop" }).tap();
    await page.locator("dialog").getByRole("button", { name: "Stop" }).tap();
    await shows(page, "app 12 is stopping");
    assert.equal(asked.length, 1);
  });
});

test("a list of long names is not wider than a phone", async () => {
  const cluster = new MadeCluster();
  const like = { kind: "operator", parallelism: 2, rate: 5, blocked: 0 };
  cluster.graphs[12] = { processors: [{ ...like, name: "long-name-".repeat(9) }], edges: [] };
  const view = { viewport: { width: 360, height: 700 }, hasTouch: true, isMobile: true };
  await visit({ cluster, at: "#/apps/12/tasks", view }, async (page) => {
    const list = page.getByLabel("Processor");
    await list.locator("option").nth(1).waitFor({ state: "attached" });
    const { x, width } = (await list.boundingBox()) ?? { x: 0, width: Infinity };
    assert(x + width <= 360, `it ends at ${x + width}`);
  });
});

test("large clusters stay usable", async () => {
  await visit({ cluster: crowded(), at: "#/apps" }, async (page, mock) => {
    await shows(page, "Show more: 100 of 1,003");
    await page.getByLabel("Filter apps").fill("app-1099");
    await page.getByRole("link", { name: "app-1099" }).waitFor();
    await page.goto(`${mock.url}#/apps/12`);
    await shows(page, /holds step-0-3 back/);
    assert((await page.locator(".graph .box").count()) < 40);
    await page.locator(".tools select").selectOption("Every processor");
    await until(page, "document.querySelectorAll('.graph .box').length === 500");
    const drawn = await page.evaluate(async () => {
      const frame = () => new Promise((resolve) => requestAnimationFrame(resolve));
      const times = [];
      for (let at = 0; at < 5; at++) {
        dispatchEvent(new Event("hashchange"));
        const began = performance.now();
        await frame();
        await frame();
        times.push(performance.now() - began);
      }
      return Math.min(...times);
    });
    // An idle machine needs a tenth of that.
    assert(drawn < 300, `an update takes ${drawn} ms`);
    await page.goto(`${mock.url}#/apps/12/tasks`);
    // The tasks of the processor that matters most come first.
    await shows(page, "step-1-3 19");
    await page.getByLabel("Processor").selectOption("*");
    await shows(page, "Show more: 100 of 10,000");
  });
});

test("a large graph has no texts that would be too small to read, not even at first", async () => {
  await visit({ cluster: crowded(), at: "#/apps/12?show=all" }, async (page) => {
    await page.addInitScript(() => {
      const seen = { texts: 0 };
      const make = document.createElementNS.bind(document);
      const createElementNS = (/** @type {string} */ space, /** @type {string} */ name) => {
        if (name === "text") seen.texts += 1;
        return make(space, name);
      };
      Object.assign(document, { createElementNS });
      Object.assign(globalThis, { seen });
    });
    await page.reload();
    await until(page, "document.querySelectorAll('.graph.far .box').length === 500");
    assert.equal(await page.evaluate("seen.texts"), 0);
  });
});

test("minutes of reports take no more memory", async () => {
  const cluster = new MadeCluster();
  cluster.graphs[12] = warehouse(99);
  await visit({ cluster, at: "#/apps/12" }, async (page, mock) => {
    // Pauses are shorter, so that ten minutes pass in some seconds.
    await page.addInitScript(() => {
      const after = globalThis.setTimeout;
      const sooner = (/** @type {() => void} */ run, /** @type {number} */ pause) =>
        after(run, pause / 50);
      Object.assign(globalThis, { setTimeout: sooner });
    });
    await page.reload();
    await shows(page, /holds dedupe-invoices-4 back/);
    const session = await page.context().newCDPSession(page);
    await session.send("Performance.enable");
    const used = async () => {
      await session.send("HeapProfiler.collectGarbage");
      const { metrics } = await session.send("Performance.getMetrics");
      const of = Object.fromEntries(metrics.map((it) => [it.name, it.value]));
      return { heap: of.JSHeapUsedSize, nodes: of.Nodes };
    };
    const reports = async (/** @type {number} */ count) => {
      const end = mock.served() + count;
      while (mock.served() < end) await new Promise((resolve) => setTimeout(resolve, 50));
    };
    await reports(100);
    const before = await used();
    await reports(300);
    const after = await used();
    assert(after.heap < before.heap * 1.3 + 1e6, JSON.stringify([before, after]));
    assert(after.nodes < before.nodes * 1.3 + 100, JSON.stringify([before, after]));
  });
});

test("programs for people who do not see well find nothing to complain about", async () => {
  for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
    const view = { colorScheme, bypassCSP: true };
    const cluster = new MadeCluster().withTrouble();
    await visit({ cluster, view }, async (page) => {
      for (const [at, text] of Object.entries(PAGES)) {
        await page.evaluate((hash) => (location.hash = hash), at);
        await shows(page, text);
        assert.deepEqual(await complaints(page), [], `${at} ${colorScheme}`);
      }
      await page.evaluate("location.hash = '#/submit'");
      const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
      await page.getByLabel("Program").setInputFiles(program);
      await page.getByText("Options that every job has").click();
      assert.deepEqual(await complaints(page), [], `the form of a job, ${colorScheme}`);
      await page.evaluate("location.hash = '#/apps/12/versions'");
      await press(page, "Change the app");
      await shows(page, "The graph stays as it is.");
      assert.deepEqual(await complaints(page), [], `a change, ${colorScheme}`);
    });
  }
});
