/**
 * The way of a person on a real cluster of three nodes: sign in, submit a job, watch it, lose its
 * app master and an executor and read why, drain a node, change the job and go back, replay the
 * quarantine of another job, stop the first one.
 *
 * `GEAR_PROGRAMS` is the folder of the built programs, such as `target/debug`. The test needs
 * `gear-node`, the example `late_events` and `job_hostile` there, and is skipped without the
 * variable.
 */

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { Validator } from "@seriousme/openapi-schema-validator";

import { isFresh } from "./api-types.js";
import { browser } from "./browser.js";
import { joined } from "./joined.js";
import { children, endNodes, gearNode, pause, PROGRAMS, startNodes } from "./nodes.js";

/** Time for each step, on a busy machine. */
const STEP_MS = 60_000;

/** Creates the secrets of a cluster, and the token of a person. @param {string} folder */
async function secrets(folder) {
  const [key, tokens] = ["cluster.key", "tokens.json"].map((it) => join(folder, it));
  writeFileSync(key, randomBytes(32).toString("hex"), { mode: 0o600 });
  const create = "token create --role admin --name kim --file".split(" ");
  const token = await gearNode([...create, tokens]);
  return { token, settings: { GEAR_NODE_CLUSTER_KEY: key, GEAR_NODE_TOKENS: tokens } };
}

/** The command of a process; empty if it has ended. @param {number} id */
function commandOf(id) {
  try {
    return readFileSync(`/proc/${id}/cmdline`, "utf8");
  } catch {
    return "";
  }
}

/**
 * Ends a process of an app as a lack of memory would.
 * @param {import("./nodes.js").ChildProcess[]} nodes @param {string} role
 */
async function endProcess(nodes, role) {
  const find = () =>
    nodes.flatMap((it) => children(it.pid ?? 0)).find((it) => commandOf(it).includes(role));
  const end = Date.now() + STEP_MS;
  let found = find();
  while (!found) {
    assert(Date.now() < end, `a node has started the ${role}`);
    await pause(100);
    found = find();
  }
  process.kill(found, "SIGKILL");
}

/**
 * Waits until an app master works that came after the first one. Only what happens from then on is
 * in the history of the app.
 * @param {string} url @param {string} token
 */
async function waitForSuccessor(url, token) {
  const headers = { authorization: `Bearer ${token}` };
  const end = Date.now() + STEP_MS;
  for (;;) {
    const answer = await fetch(`${url}api/v1/apps/1`, { headers });
    const { live } = /** @type {import("../base/api.js").AppDetail} */ (await answer.json());
    if (live && live.term > 1 && live.committed > live.recovered) {
      return;
    }
    assert(Date.now() < end, "the next app master commits epochs");
    await pause(200);
  }
}

/**
 * Lets the running job read faster, and returns to its first version.
 * @param {import("playwright-core").Page} page @param {string} url
 */
async function change(page, url) {
  const worked = (/** @type {string} */ app) =>
    page.getByRole("row", { name: RegExp(`^${app} .* yes `) });
  await page.goto(`${url}#/apps/late-events/versions`);
  await page.getByRole("button", { name: "Change the app" }).click();
  await page.getByLabel("--rate").fill("2000");
  await page.getByRole("button", { name: "Change", exact: true }).click();
  await page.waitForURL("**/#/apps/2/versions");
  await worked("app 2").waitFor();
  await page
    .getByRole("row", { name: /^app 1 / })
    .getByRole("button")
    .click();
  await page.locator("dialog").getByRole("button", { name: "Return" }).click();
  await page.waitForURL("**/#/apps/3/versions");
  await worked("app 3").waitFor();
}

/**
 * Starts a job that rejects some records until a file exists. Then creates the file and replays the
 * records.
 * @param {import("playwright-core").Page} page @param {string} url @param {string} folder
 * @param {string} token
 */
async function replay(page, url, folder, token) {
  const mended = join(folder, "mended");
  const job = ["--case", "outside", "--path", mended, "--out", join(folder, "numbers")];
  const submit = ["submit", "--executors", "1", `${PROGRAMS}/job_hostile`, "--", ...job];
  await gearNode([...submit, "--count", "1000000000"], { GEAR_CLUSTER: url, GEAR_TOKEN: token });
  await page.goto(`${url}#/apps/hostile/quarantine`);
  const button = page.getByRole("button", { name: "Replay", exact: true });
  const end = Date.now() + STEP_MS;
  while (!(await button.isVisible())) {
    assert(Date.now() < end, "the job has rejected records");
    await page.getByRole("button", { name: "Read again" }).click();
    await pause(500);
  }
  writeFileSync(mended, "");
  await button.click();
  await page.locator("dialog").getByRole("button", { name: "Replay" }).click();
  await page.getByText(/processed, 0 rejected again/).waitFor();
}

test(
  "a person's way on a real cluster",
  { skip: !PROGRAMS && "GEAR_PROGRAMS is not set" },
  async () => {
    const folder = mkdtempSync(join(tmpdir(), "gear-dashboard-"));
    const { token, settings } = await secrets(folder);
    const { nodes, url } = await startNodes(folder, 3, settings);
    const chromium = await browser();
    try {
      const page = await chromium.newPage();
      page.setDefaultTimeout(STEP_MS);
      /** @type {string[]} */
      const errors = [];
      page.on("pageerror", (error) => errors.push(String(error)));
      const document = await (await fetch(`${url}api/v1/openapi.json`)).json();
      assert.deepEqual((await new Validator().validate(document)).errors, undefined);

      // The other tests run the script that is made here.
      const script = await (await fetch(`${url}ui/main.js`)).text();
      assert(script === joined(), "dashboard/bundle.rs and joined.js make different scripts");

      const dialog = page.locator("dialog");
      const log = readFileSync(`${folder}/node-0.log`, "utf8");
      const printed = /dashboard +(\S+)/.exec(log)?.[1];
      const owners = readFileSync(/token file +(\S+)/.exec(log)?.[1] ?? "", "utf8").trim();
      assert.equal(printed, `${url}#token=${owners}`);
      const headers = { authorization: `Bearer ${owners}` };
      assert.equal((await fetch(`${url}api/v1/apps`, { headers })).status, 200);

      await page.goto(`${url}#/submit`);
      await page.getByLabel("Token").fill(token);
      await page.getByRole("button", { name: "Sign in" }).click();
      // The line stays a line, because it was typed before the options are known.
      // The label holds the help as well, so that its text is more than the name.
      const line = page.getByRole("textbox", { name: /^Arguments/ });
      await line.fill("--nonsense");
      await page.getByLabel("Program").setInputFiles(`${PROGRAMS}/examples/late_events`);
      await page.getByRole("button", { name: "Submit" }).click();
      await page.getByText("unexpected argument '--nonsense'").first().waitFor();
      await line.fill(`--readings 100000000 --rate 1000 --out ${folder}/readings`);
      await page.getByLabel("Executors").fill("2");
      await page.getByRole("button", { name: "Submit" }).click();
      await page.waitForURL("**/#/apps/1");
      await page
        .getByText(/ by kim$/)
        .first()
        .waitFor();

      // The source reads some 1,000 records a second, and the page says so.
      await page.getByRole("button", { name: /^sensors source .* running$/ }).waitFor();
      await page.getByRole("row", { name: /^sensors .* (9\d\d|1\.\d\d\s?k)\/s/ }).waitFor();
      await page.getByRole("button", { name: "Savepoint" }).click();
      await page.getByLabel("Name").fill("friday");
      await page.getByRole("button", { name: "Take it" }).click();
      await page.getByText("Savepoint friday has epoch").waitFor();

      await endProcess(nodes, "app master");
      await page.getByText("killed by signal 9").waitFor();
      await waitForSuccessor(url, token);
      await endProcess(nodes, "executor");
      await page.getByRole("link", { name: "History" }).click();
      await page.getByRole("row", { name: /executor \d+: it was killed by signal 9/ }).waitFor();

      await page.getByRole("link", { name: "Nodes" }).click();
      await page.getByRole("button", { name: "Drain" }).last().click();
      await dialog.getByRole("button", { name: "Drain" }).click();
      await page.getByRole("button", { name: "Accept work" }).waitFor();

      await change(page, url);
      await replay(page, url, folder, token);

      await page.goto(`${url}#/apps/late-events`);
      await page.getByRole("button", { name: "Stop" }).click();
      await dialog.getByRole("button", { name: "Stop" }).click();
      await page.locator(".app .ended").getByText("stopped").waitFor();
      assert.deepEqual(errors, []);
      assert(await isFresh(document), "base/api.d.ts is old: api-types.js says how to write it");
    } finally {
      await chromium.close();
      await endNodes(nodes);
      rmSync(folder, { recursive: true, force: true });
    }
  },
);
