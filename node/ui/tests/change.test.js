/** Drives the pages that start and change apps, against a made cluster. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { answer, MadeCluster } from "./cluster.js";
import { drawn, hold, press, shows, visit } from "./visit.js";

/** What was asked for, without mere questions. @param {{path: string}[] & any[]} asked */
const changes = (asked) => asked.filter((it) => !/\/(describe|preview)$/.test(it.path));

/**
 * The arguments that a shell gives to each `curl` of the last command on a page.
 * @param {import("playwright-core").Page} page @returns {Promise<string[][]>}
 */
async function curls(page) {
  const text = (await page.locator(".command pre").last().textContent()) ?? "";
  const lines = text.split("\n").filter((it) => it.startsWith("curl "));
  return lines.map((line) => {
    const script = `curl() { printf '%s\\n' "$@"; }; ${line}`;
    return execFileSync("sh", ["-c", script], { encoding: "utf8" }).trimEnd().split("\n");
  });
}

/** Lets "a program" list no options, so its arguments are one line. @param {any} cluster */
function withoutOptions(cluster) {
  const binary = createHash("sha256").update("a program").digest("hex");
  const description = { ...answer("JobDescription"), options: null };
  cluster.answers[`POST binaries/${binary}/describe`] = description;
}

test("a job that lists no options is uploaded once, and started with its arguments", async () => {
  const cluster = new MadeCluster();
  withoutOptions(cluster);
  cluster.answers["POST apps"] = { status: 422, problem: { detail: "error: --topic is missing" } };
  await visit({ cluster, at: "#/apps" }, async (page, { asked }) => {
    await page.getByRole("link", { name: "Submit a job" }).click();
    await page
      .getByLabel("Program")
      .setInputFiles({ name: "clicks", mimeType: "", buffer: Buffer.from("a program") });
    await page.getByLabel("Arguments").fill("--out '/data/my visits' \"a b\"c");
    await shows(page, "up to the slots of the cluster");
    await page.getByLabel("Executors").fill("3");
    await press(page, "Submit");
    await shows(page, "error: --topic is missing");
    delete cluster.answers["POST apps"];
    await press(page, "Submit");
    await page.waitForURL("**/#/apps/13");
    const [upload, first, second] = changes(asked);
    assert.deepEqual([upload.method, upload.body], ["PUT", "a program"]);
    assert.equal(first.key, second.key);
    const { binary, ...body } = JSON.parse(second.body);
    assert.equal(upload.path, `binaries/${binary}`);
    assert.deepEqual(body, { arguments: ["--out", "/data/my visits", "a bc"], executors: 3 });
  });
});

test("an upload goes on while the person looks at other pages", async () => {
  const cluster = new MadeCluster();
  withoutOptions(cluster);
  await visit({ cluster, at: "#/submit" }, async (page, { asked }) => {
    const go = await hold(page, "apps");
    await page
      .getByLabel("Program")
      .setInputFiles({ name: "clicks", mimeType: "", buffer: Buffer.from("a program") });
    await page.getByLabel("Arguments").fill("--topic clicks");
    await press(page, "Submit");
    const starting = page.getByRole("button", { name: "Starting the job" });
    await starting.waitFor();
    await page.getByRole("link", { name: "Apps" }).click();
    await page.getByRole("link", { name: "Submit a job" }).click();
    assert(await starting.isDisabled());
    assert.equal(await page.getByLabel("Arguments").inputValue(), "--topic clicks");
    await shows(page, "clicks, 9");
    await page.getByRole("link", { name: "Nodes" }).click();
    go();
    await shows(page, "is app 13");
    assert.match(page.url(), /#\/nodes$/);
    assert.equal(changes(asked).length, 2);
  });
});

test("an upload that a proxy answers with a page of its own ends with the reason", async () => {
  await visit({ at: "#/submit" }, async (page, { asked }) => {
    const programs = "**/api/v1/binaries/*";
    await page.route(programs, (route) =>
      route.request().method() === "PUT"
        ? route.fulfill({ contentType: "text/html", body: "<!doctype html>Sign in" })
        : route.continue(),
    );
    // The upload begins at once if the page knows that the person may submit a job.
    await shows(page, "kim");
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await shows(page, "Something other than a node has answered");
    assert.equal(await page.getByText("Uploading").count(), 0);
    await page.unroute(programs);
    await press(page, "Submit");
    await page.waitForURL("**/#/apps/13");
    assert.equal(asked.filter((it) => it.method === "PUT").length, 1);
  });
});

test("a job shows its options and its graph before it runs", async () => {
  await visit({ at: "#/submit?from=apps/12/savepoints/friday" }, async (page, { asked }) => {
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await page.getByLabel("PATH (needed)").fill("/books/a.txt '/books/b c.txt'");
    await page.getByLabel("--format").selectOption("csv");
    await page.getByLabel("--ignore-case").check();
    await shows(page, "3 processors, 12 tasks.");
    await page.getByRole("button", { name: /^count operator 4 tasks/ }).waitFor();
    await press(page, "Write the arguments as one line instead");
    const line = "--format=csv --ignore-case /books/a.txt '/books/b c.txt'";
    await drawn(page);
    assert.equal(await page.getByLabel("Arguments").inputValue(), line);
    await press(page, "Fill in a form instead");
    await press(page, "Submit");
    await page.waitForURL("**/#/apps/13");
    const { binary, ...body } = JSON.parse(changes(asked).at(-1).body);
    assert.match(binary, /^[0-9a-f]{64}$/);
    assert.deepEqual(body, {
      arguments: ["--format=csv", "--ignore-case", "/books/a.txt", "/books/b c.txt"],
      from: "apps/12/savepoints/friday",
    });
  });
});

test("the form shows a value that the job does not know", async () => {
  await visit({ at: "#/submit" }, async (page) => {
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await press(page, "Write the arguments as one line instead");
    await page.getByLabel("Arguments").fill("--format=xml");
    await press(page, "Fill in a form instead");
    assert.equal(await page.getByLabel("--format").inputValue(), "xml");
  });
});

test("a prepared job keeps its savepoint while the person looks at other pages", async () => {
  const from = "apps/12/savepoints/friday";
  await visit({ at: `#/submit?from=${from}` }, async (page) => {
    const program = { name: "words", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await page.getByRole("link", { name: "Apps" }).click();
    await page.getByRole("link", { name: "Submit a job" }).click();
    assert.equal(await page.getByLabel("Savepoint").inputValue(), from);
  });
});

test("the boxes of a new job have room for its texts, and show hidden characters", async () => {
  const cluster = new MadeCluster();
  const description = answer("JobDescription");
  description.graph.processors[0].operators = ["read", `\u202eparse${" long".repeat(1000)}`];
  const choices = ["\u202ea", "b"];
  description.options.push({ ...description.options[1], option: "--\u202eto", choices });
  const binary = createHash("sha256").update("a program").digest("hex");
  cluster.answers[`POST binaries/${binary}/describe`] = description;
  await visit({ cluster, at: "#/submit" }, async (page) => {
    const program = { name: "\u202ewords", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    const label = await page.locator(".box").first().getAttribute("aria-label");
    assert.match(label ?? "", /read > \u27e8U\+202E\u27e9parse long .*\u2026$/);
    const choice = await page.getByLabel("--\u27e8U+202E\u27e9to").textContent();
    assert.match(choice ?? "", /\u27e8U\+202E\u27e9a/);
    const command = await page.locator(".command pre").textContent();
    assert.match(command ?? "", /'\u27e8U\+202E\u27e9words'/);
  });
});

test("a running app is changed after a look at its new graph, and goes back", async () => {
  await visit({ at: "#/apps/12/versions" }, async (page, { asked, cluster, tell }) => {
    await press(page, "Change the app");
    await shows(page, "The graph stays as it is.");
    const change = page.getByRole("button", { name: "Change", exact: true });
    assert(await change.isDisabled());
    await page.getByLabel("--scores").check();
    await shows(page, "2 changes to the graph that runs.");
    await page.getByRole("button", { name: /^scores sink 2 tasks \+ new/ }).waitFor();
    await shows(page, /takes over 466\sMiB of state of 2 processors/);
    cluster.apps.push({ ...cluster.apps[0], app: 13 });
    tell();
    await change.click();
    await page.waitForURL("**/#/apps/13/versions");
    const [update] = changes(asked).splice(0);
    assert.equal(update.path, "apps/12/update");
    assert.match(update.key, /^[0-9a-f]{32}$/);
    const given = ["--topic=clicks", "--out=/data/visits", "--scores"];
    assert.deepEqual(JSON.parse(update.body), { arguments: given });

    await page.getByRole("row", { name: "app 11" }).getByRole("button").click();
    await page.locator("dialog").getByRole("button", { name: "Return" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.equal(changes(asked).at(-1).body, '{"to":11}');
  });
});

test("a preview lists each change that it counts, also that of a stream", async () => {
  await visit({ at: "#/apps/12/versions" }, async (page) => {
    await press(page, "Change the app");
    await page.getByLabel("--scores").check();
    await shows(page, "2 changes to the graph that runs.");
    assert.deepEqual(await page.locator(".changes li").allTextContents(), [
      "scores: + new",
      "Stream from sessions to scores: + new",
    ]);
  });
});

test("a preview with many changes says how many more there are, and shows them", async () => {
  const cluster = new MadeCluster();
  const dag = answer("JobDescription").graph;
  const [processor, edge] = [dag.processors[0], dag.edges[0]];
  dag.processors = [...Array(10).keys()].map((id) => ({ ...processor, id, name: `step-${id}` }));
  dag.edges = [...Array(9).keys()].map((from) => ({ ...edge, from, to: from + 1 }));
  cluster.answers["POST apps/12/rollback/preview"] = { ...answer("ChangePreview"), dag };
  await visit({ cluster, at: "#/apps/12/versions" }, async (page) => {
    await page.getByRole("row", { name: "app 11" }).getByRole("button").click();
    // 10 processors and 9 streams replace 7 processors and 7 streams.
    await shows(page, "33 changes to the graph that runs.");
    const listed = page.locator("dialog .changes li:visible");
    assert.equal(await listed.count(), 20);
    await page.getByText("13 more changes").click();
    assert.equal(await listed.count(), 33);
    assert.equal(await listed.last().textContent(), "Stream from parse to alerts: \u2212 removed");
  });
});

test("a change replaces only the operators that a person names", async () => {
  await visit({ at: "#/apps/12/versions" }, async (page, { asked }) => {
    await press(page, "Change the app");
    await shows(page, "The graph stays as it is.");
    const field = page.getByLabel("Replace only these operators");
    await field.fill("scores");
    await shows(page, "Operators that you have not named keep their program");
    // The names alone change nothing.
    assert(await page.getByRole("button", { name: "Change", exact: true }).isDisabled());
    await page.getByLabel("--scores").check();
    await shows(page, "The new version takes over");

    const again = page.waitForRequest("**/update/preview");
    await field.fill(" scores, kim's sink,,");
    const given = ["--topic=clicks", "--out=/data/visits", "--scores"];
    const expected = { arguments: given, only: ["scores", "kim's sink"] };
    assert.deepEqual((await again).postDataJSON(), expected);
    await drawn(page);
    const command = await page.locator(".command pre").last().textContent();
    assert(command?.includes(` 12 --only 'scores,kim'\\''s sink' -- --topic=clicks`));
    await press(page, "Change");
    await page.waitForURL("**/#/apps/13/versions");
    assert.deepEqual(JSON.parse(changes(asked).at(-1).body), expected);
  });
});

test("arguments count as changed if they were typed before the form was there", async () => {
  await visit({ at: "#/apps/12/versions" }, async (page, { asked }) => {
    const go = await hold(page, "binaries/*/describe");
    await press(page, "Change the app");
    await page.getByLabel("Arguments").fill("--topic clicks --scores");
    go();
    await shows(page, "2 changes to the graph that runs.");
    await press(page, "Change");
    await page.waitForURL("**/#/apps/13/versions");
    const [{ body }] = changes(asked);
    assert.deepEqual(JSON.parse(body), { arguments: ["--topic", "clicks", "--scores"] });
  });
});

test("a change that a person prepares stays while they look at something else", async () => {
  const cluster = new MadeCluster();
  const detail = "the app has just ended";
  cluster.answers["POST apps/12/update"] = { status: 409, problem: { code: "refused", detail } };
  await visit({ cluster, at: "#/apps/12/versions" }, async (page) => {
    await press(page, "Change the app");
    await page.getByLabel("--topic").fill("views");
    for (const [name, text] of Object.entries({ Tasks: "sessions 7", Nodes: "10.0.0.3:7400" })) {
      await page.getByRole("link", { name }).click();
      await shows(page, text);
      await page.evaluate("location.hash = '#/apps/12/versions'");
      assert.equal(await page.getByLabel("--topic").inputValue(), "views");
    }
    const go = await hold(page, "apps/12/update");
    await press(page, "Change");
    await page.getByRole("link", { name: "Nodes" }).click();
    await shows(page, "10.0.0.3:7400");
    go();
    await shows(page, "The app was not changed: ");
    await shows(page, detail);
  });
});

test("a person who chooses the program that runs already is told so", async () => {
  const cluster = new MadeCluster();
  const binary = createHash("sha256").update("a program").digest("hex");
  cluster.answers["GET apps/12/versions"] = [{ ...answer("VersionInfo"), binary }];
  const notes = ["the program is the same: build it first"];
  cluster.answers["POST apps/12/update/preview"] = { ...answer("ChangePreview"), notes };
  await visit({ cluster, at: "#/apps/12/versions" }, async (page, { asked }) => {
    await press(page, "Change the app");
    const program = { name: "clicks", mimeType: "", buffer: Buffer.from("a program") };
    await page.getByLabel("Program").setInputFiles(program);
    await shows(page, notes[0]);
    await press(page, "Change");
    await page.waitForURL("**/#/apps/13/versions");
    assert.deepEqual(JSON.parse(changes(asked).at(-1).body), { binary });
  });
});

test("the command for a change that leaves no arguments removes them", async () => {
  await visit({ at: "#/apps/12/versions" }, async (page) => {
    await press(page, "Change the app");
    await press(page, "Write the arguments as one line instead");
    await page.getByLabel("Arguments").fill("");
    const command = page.locator(".command pre", { hasText: / 12 --no-arguments\s/ });
    await command.waitFor({ state: "attached" });
  });
});

for (const { at, button, path } of [
  { at: "#/submit", button: "Submit", path: "apps" },
  { at: "#/apps/12/versions", button: "Change", path: "apps/12/update" },
]) {
  test(`curl sends what the button ${button} sends, whatever a person has typed`, async () => {
    await visit({ at }, async (page, { asked, url }) => {
      if (button === "Change") await press(page, "Change the app");
      const name = "kim's $HOME [1]";
      const program = { name, mimeType: "", buffer: Buffer.from("a program") };
      await page.getByLabel("Program").setInputFiles(program);
      await press(page, "Write the arguments as one line instead");
      await page.getByLabel("Arguments").fill(`--topic "it's $(echo a); \`echo b\`"`);
      const binary = createHash("sha256").update("a program").digest("hex");
      const command = page.locator(".command pre", { hasText: binary });
      await command.filter({ hasText: "echo b" }).waitFor({ state: "attached" });
      const [upload, request] = await curls(page);
      await press(page, button);
      await page.waitForURL("**/#/apps/13{,/versions}");
      assert.deepEqual(upload, ["-g", "-T", `./${name}`, `${url}api/v1/binaries/${binary}`]);
      const [body] = request.splice(5, 1);
      const options = ["-X", "POST", "-H", "Content-Type: application/json", "-d"];
      assert.deepEqual(request, [...options, `${url}api/v1/${path}`]);
      assert.deepEqual(JSON.parse(body), JSON.parse(changes(asked).at(-1).body));
    });
  });
}

test("an app is not called replaced while the next version prepares", async () => {
  const cluster = new MadeCluster();
  const [now, next] = [12, 13].map((app) => ({ ...answer("VersionInfo"), app }));
  cluster.answers["GET apps/12/versions"] = [now, { ...next, state: "waiting", worked: false }];
  await visit({ cluster, at: "#/apps/12/versions" }, async (page) => {
    await shows(page, "App 13 prepares to take over from this version.");
    assert.equal(await page.getByRole("button", { name: "Change the app" }).count(), 0);
    Object.assign(now, { state: "stopped", worked: false });
    await shows(page, "This version was replaced by app 13.");
    await page.getByRole("row", { name: /^app 12 .* no / }).waitFor();
  });
});

test("a version that still runs is kept, although the next one prepares", async () => {
  const cluster = new MadeCluster();
  const [now, next] = [12, 13].map((app) => ({ ...answer("VersionInfo"), app }));
  cluster.answers["GET apps/12/versions"] = [now, { ...next, state: "waiting", worked: false }];
  cluster.answers["POST apps/13/rollback"] = { ...answer("Submitted"), app: 12 };
  await visit({ cluster, at: "#/apps/12/versions" }, async (page, { asked }) => {
    await press(page, "Keep this version");
    await shows(page, "It runs on, and app 13 ends before it takes over.");
    await press(page, "Keep it");
    await shows(page, "web-clicks continues as app 12.");
    const [{ path, body }] = changes(asked);
    assert.deepEqual([path, body], ["apps/13/rollback", '{"to":12}']);
  });
});

test("a change that would lose something is refused before it begins", async () => {
  const cluster = new MadeCluster();
  const preview = answer("ChangePreview");
  preview.problems = ["the new version has no `seen`, which holds state: keep its name"];
  cluster.answers["POST apps/12/rollback/preview"] = preview;
  await visit({ cluster, at: "#/apps/12/versions" }, async (page) => {
    await page.getByRole("row", { name: "app 11" }).getByRole("button").click();
    await shows(page, "which holds state: keep its name");
    assert(await page.locator("dialog").getByRole("button", { name: "Return" }).isDisabled());
  });
});

test("the cause gets more tasks from where it is seen", async () => {
  await visit({ at: "#/apps/12?processor=2" }, async (page, { asked }) => {
    await press(page, "Change the number of tasks");
    await page.getByLabel("New number").fill("12");
    await page.locator("dialog").getByRole("button", { name: "Change" }).click();
    await page.waitForURL("**/#/apps/13/graph");
    const [{ path, body }] = changes(asked);
    assert.equal(path, "apps/12/scale");
    assert.deepEqual(JSON.parse(body), { parallelism: { "geo-lookup": 12 } });
  });
});

test("one master at a time gets or loses its vote", async () => {
  const cluster = new MadeCluster();
  Object.assign(cluster.nodes[2], { votes: false });
  cluster.cluster.voters.pop();
  await visit({ cluster, at: "#/masters" }, async (page, { asked }) => {
    await shows(page, "2 masters vote, and all answer: if one is lost, no app can start or move.");
    await press(page, "Let it vote");
    await shows(page, "Then 3 masters vote, and 1 node can be lost.");
    await page.locator("dialog").getByRole("button", { name: "Let it vote" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
    const nodes = (/** @type {any} */ it) =>
      JSON.parse(it.body).voters.map((/** @type {any} */ of) => of.node);
    assert.deepEqual([asked[0].path, nodes(asked[0])], ["voters", ["1001", "1002", "1003"]]);
    await page
      .getByRole("row", { name: "10.0.0.2" })
      .getByRole("button", { name: "Remove" })
      .click();
    await page.locator("dialog").getByRole("button", { name: "Remove" }).click();
    await page.locator("dialog").waitFor({ state: "detached" });
    assert.deepEqual(nodes(asked[1]), ["1001"]);
  });
});
