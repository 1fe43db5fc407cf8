/** Checks that actions do what their buttons say, against a made cluster. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, crowded, MadeCluster } from "./cluster.js";
import { hold, press, shows, until, visit } from "./visit.js";

test("an app that the masters were too busy to stop does not count as stopped", async () => {
  const cluster = new MadeCluster();
  const detail = "1000 requests are waiting: try again later";
  cluster.answers["POST apps/11/stop"] = { status: 409, problem: { code: "refused", detail } };
  await visit({ cluster, at: "#/apps?apps-filter=running" }, async (page, { asked }) => {
    const dialog = page.locator("dialog");
    await press(page, "Stop these 2");
    await dialog.getByRole("button", { name: "Stop" }).click();
    await dialog.getByText(detail).waitFor();
    delete cluster.answers["POST apps/11/stop"];
    await dialog.getByRole("button", { name: "Stop" }).click();
    await shows(page, "2 apps are stopping or have ended.");
    const paths = asked.map((it) => it.path).sort();
    assert.deepEqual(paths, ["apps/11/stop", "apps/11/stop", "apps/12/stop"]);
  });
});

test("several apps are killed only if a person writes how many", async () => {
  await visit({ at: "#/apps?apps-filter=running" }, async (page, { asked }) => {
    await press(page, "Kill these 2");
    const kill = page.locator("dialog").getByRole("button", { name: "Kill" });
    assert(await kill.isDisabled());
    await page.getByLabel("write how many").fill("2");
    await kill.click();
    await shows(page, "2 apps are being killed or have ended.");
    const sent = asked.map((it) => `${it.method} ${it.path}`).sort();
    assert.deepEqual(sent, ["DELETE apps/11", "DELETE apps/12"]);
  });
});

test("the number of apps to kill can be written with and without its comma", async () => {
  await visit({ cluster: crowded(), at: "#/apps?apps-filter=running" }, async (page) => {
    await press(page, "Kill these 1,002");
    for (const [number, isRight] of /** @type {const} */ ([
      ["1002", true],
      ["100", false],
      ["1,002", true],
    ])) {
      await page.getByLabel("write how many").fill(number);
      await until(page, `document.querySelector("dialog .danger").disabled === ${!isRight}`);
    }
  });
});

test("an app without a visible name is killed only if a person writes its number", async () => {
  const cluster = new MadeCluster();
  cluster.apps[0].name = " ";
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await press(page, "Kill");
    const kill = page.locator("dialog").getByRole("button", { name: "Kill" });
    assert(await kill.isDisabled());
    await page.getByLabel("write the name of the app").fill("app 12");
    await kill.click();
    await page.locator("dialog").waitFor({ state: "detached" });
  });
});

test("an app can be killed whatever its name is", async () => {
  const cluster = new MadeCluster();
  cluster.apps[0].name = "\u202eclicks\u0007";
  await visit({ cluster, at: "#/apps/12" }, async (page, { asked }) => {
    await press(page, "Kill");
    await shows(page, /Epoch \d+, committed .+ ago, is the last one that counts/);
    await page.getByLabel("write the name of the app").fill("app 12");
    await page.locator("dialog").getByRole("button", { name: "Kill" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.equal(asked[0].method, "DELETE");
  });
});

test("a kill names the last epoch even if the app master reports an earlier one", async () => {
  const cluster = new MadeCluster();
  cluster.apps[0].committed = 99_999;
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    // These come with the report.
    await page.locator(".why li").first().waitFor();
    await press(page, "Kill");
    await shows(page, "Epoch 99999 is the last one that counts");
  });
});

test("a kill of an app without an epoch says where a restart begins", async () => {
  const cluster = new MadeCluster();
  Object.assign(cluster.apps[0], { committed: 0, state: "waiting" });
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await press(page, "Kill");
    await shows(page, "It has no epoch of its own yet: a restart begins where it began.");
  });
});

test("an app that restarts does not take the place of another one on the page", async () => {
  await visit({ at: "#/apps/12" }, async (page) => {
    const go = await hold(page, "apps/12/restart");
    await press(page, "Restart");
    await page.locator("dialog").getByRole("button", { name: "Restart" }).click();
    await page.evaluate("location.hash = '#/apps/11'");
    await page.getByRole("heading", { name: "invoices" }).waitFor();
    go();
    await shows(page, "App 13 continues the work of app 12.");
    assert.match(page.url(), /#\/apps\/11$/);
  });
});

test("what to know about a savepoint is said when it is taken", async () => {
  const cluster = new MadeCluster();
  const note = "the first output of an app that starts from it is late";
  cluster.answers["POST apps/12/savepoints"] = { ...answer("SavepointTaken"), note };
  await visit({ cluster, at: "#/apps/12" }, async (page) => {
    await press(page, "Savepoint");
    await page.getByLabel("Name").fill("friday");
    await press(page, "Take it");
    await shows(page, note);
  });
});

test("another number of tasks shows first what it changes, and what pauses", async () => {
  const cluster = new MadeCluster();
  const path = `binaries/${answer("VersionInfo").binary}/describe`;
  const job = cluster.at("POST", path, new URLSearchParams(), "{}");
  job.graph.processors[2].parallelism = 12;
  const preview = { ...answer("ChangePreview"), stays: true, dag: job.graph };
  cluster.answers["POST apps/12/scale/preview"] = preview;
  await visit({ cluster, at: "#/apps/12?processor=2" }, async (page) => {
    const dialog = page.locator("dialog");
    await press(page, "Change the number of tasks");
    await dialog.getByText("It has 6 tasks now.").waitFor();
    await page.getByLabel("New number").fill("12");
    await dialog.getByText("What changes pauses after an epoch").waitFor();
    await dialog.getByRole("button", { name: /^geo-lookup operator 12 tasks ~ 6 . 12/ }).waitFor();
    await press(page, "Cancel");
    // All processes restart for another number of executors.
    cluster.answers["POST apps/12/scale/preview"] = { ...preview, stays: false };
    await page.getByRole("link", { name: "Versions" }).click();
    await press(page, "Change the number of executors");
    await page.getByLabel("New number").fill("5");
    await dialog.getByText("The app stops after one last epoch").waitFor();
  });
});

test("another number of tasks is another change, even if the first answer was lost", async () => {
  const cluster = new MadeCluster();
  const problem = { code: "timeout", detail: "the answer was lost" };
  cluster.answers["POST apps/12/scale"] = { status: 504, problem };
  await visit({ cluster, at: "#/apps/12?processor=2" }, async (page, { asked }) => {
    const dialog = page.locator("dialog");
    await press(page, "Change the number of tasks");
    await page.getByLabel("New number").fill("12");
    await dialog.getByRole("button", { name: "Change" }).click();
    await dialog.getByText(problem.detail).waitFor();
    delete cluster.answers["POST apps/12/scale"];
    await page.getByLabel("New number").fill("8");
    await dialog.getByRole("button", { name: "Change" }).click();
    await page.waitForURL("**/#/apps/13/graph");
    const sent = asked.filter((it) => it.path === "apps/12/scale");
    assert.equal(sent.length, 2);
    assert.notEqual(sent[0].key, sent[1].key);
  });
});

test("a job is submitted with where its processes run", async () => {
  await visit({ at: "#/submit" }, async (page, { asked }) => {
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await page.getByText("Where its processes run").click();
    await page.getByLabel("Memory").fill("2 lots");
    await press(page, "Submit");
    await shows(page, "2 lots is not a size");
    await page.getByLabel("Memory").fill("2G");
    await page.getByLabel("Labels").fill("zone=a 'disk=new ssd'");
    await page.getByLabel("Priority").fill("-3");
    const command = page.locator(".command pre");
    const options = "--memory 2G --label zone=a --label 'disk=new ssd' --priority -3 words";
    await command.filter({ hasText: options }).waitFor({ state: "attached" });
    await press(page, "Submit");
    await page.waitForURL("**/#/apps/13");
    const { memory_bytes, labels, priority } = JSON.parse(asked.at(-1)?.body ?? "");
    const expected = [2 * 1024 ** 3, { zone: "a", disk: "new ssd" }, -3];
    assert.deepEqual([memory_bytes, labels, priority], expected);
  });
});

test("arguments that a form could misunderstand stay a line", async () => {
  await visit({ at: "#/submit" }, async (page) => {
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await press(page, "Write the arguments as one line instead");
    const line = page.getByLabel("Arguments");
    const isDescribed = page.waitForResponse("**/describe");
    await line.fill("--trace x --more y");
    await isDescribed;
    await press(page, "Fill in a form instead");
    await shows(page, "which option has which value");
    assert.equal(await line.inputValue(), "--trace x --more y");
    await line.fill("'a b");
    await press(page, "Fill in a form instead");
    await shows(page, "A quote is open");
    assert.equal(await line.inputValue(), "'a b");
  });
});

test("a savepoint is deleted after a question", async () => {
  await visit({ at: "#/apps/12/epochs" }, async (page, { asked }) => {
    const dialog = page.locator("dialog");
    const row = page.getByRole("row", { name: /^before-upgrade/ });
    await row.getByRole("button", { name: "Delete" }).click();
    await dialog.getByText("apps that have started from it go on").waitFor();
    await dialog.getByRole("button", { name: "Delete" }).click();
    await dialog.waitFor({ state: "detached" });
    const sent = asked.map((it) => `${it.method} ${it.path}`);
    assert.deepEqual(sent, ["DELETE apps/12/savepoints/before-upgrade"]);
  });
});
