/** What the pages say about the masters and the nodes of a made cluster. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { answer, MadeCluster } from "./cluster.js";
import { shows, visit } from "./visit.js";

test("a cluster without a leader, and one that is not formed, say so", async () => {
  const cluster = new MadeCluster();
  cluster.cluster = { ...cluster.cluster, stale: true, leader: null };
  await visit({ cluster }, async (page, mock) => {
    await shows(page, "what you see may be out of date");
    await shows(page, "no app can start or move");
    cluster.cluster = { ...answer("ClusterInfo"), version: "0.4.0" };
    mock.tell();
    await shows(page, "The node was updated while this page was open");
  });
  const empty = new MadeCluster();
  empty.cluster = null;
  empty.waits = "the masters are gathering";
  await visit({ cluster: empty }, (page) => shows(page, "the masters are gathering"));
  // A node that has lost its leader sends no events about the cluster.
  await visit({}, async (page, mock) => {
    await shows(page, "Nothing needs attention.");
    mock.cluster.waits = "the masters have no leader: a majority of them cannot be reached";
    await shows(page, "a majority of them cannot be reached");
    await page.locator(".page.old").getByText("Running apps").waitFor();
    mock.cluster.waits = "";
    await shows(page, "Nothing needs attention.");
  });
});

test("without a leader, only the nodes that gossip misses are called lost", async () => {
  const cluster = new MadeCluster();
  cluster.cluster = { ...cluster.cluster, stale: true, leader: null };
  for (const node of cluster.nodes) node.worker.alive = false;
  cluster.nodes[2].suspected = true;
  await visit({ cluster }, async (page) => {
    await shows(page, "Node 10.0.0.3:7400 does not answer.");
    assert.equal(await page.getByText("does not answer.").count(), 1);
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    const lost = page.locator("tbody tr", { hasText: "lost" });
    // The overview names the nodes too, so only this row shows that the page has changed.
    await lost.first().waitFor();
    assert.equal(await lost.count(), 1);
  });
});

test("a node that gets no work is called shunned, with the reason", async () => {
  const cluster = new MadeCluster();
  cluster.shunned = [{ node: cluster.nodes[2].node, reason: "it cannot reach the store" }];
  await visit({ cluster }, async (page) => {
    await page.getByRole("link", { name: "Nodes", exact: true }).click();
    await shows(page, "Node 10.0.0.3:7400 gets no work: it cannot reach the store");
    assert.equal(await page.locator("tbody tr", { hasText: "shunned" }).count(), 1);
  });
});

test("a certificate that expires soon needs attention, on any node", async () => {
  const cluster = new MadeCluster();
  cluster.nodes[2].certificate_expires_at = Date.now() / 1000 + 8.5 * 86_400;
  await visit({ cluster }, async (page, { tell }) => {
    await shows(page, "The certificate of node 10.0.0.3:7400 expires in 9 days.");
    cluster.nodes[1].certificate_expires_at = Date.now() / 1000 - 60;
    tell();
    await page.locator(".matters li").first().getByText("10.0.0.2:7400 has expired.").waitFor();
  });
});
