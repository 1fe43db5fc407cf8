/** What a person can do with an app or a node: each action says first what will happen. */

import { hasEnded } from "../base/apps.js";
import { ago, exact, seconds, several } from "../base/format.js";
import { changeKey, EPOCH_MS, send } from "../base/rest.js";
import { link, openApp } from "../base/route.js";
import { may, store } from "../base/store.js";
import { named } from "../base/text.js";
import { h } from "../base/view.js";
import { ask } from "../parts/dialog.js";

/** @typedef {import("../base/types.js").AppSummary} AppSummary */
/** @typedef {import("../base/types.js").NodeEntry} NodeEntry */

const SAVEPOINT = /^[\w-]{1,100}$/;
const SAVED = "The page shows a file, and no cluster.";

/**
 * A button that needs a cluster and a role. Without them it is there, disabled, and says why.
 * @param {string} text @param {string} role @param {() => void} run @param {string} [style]
 */
export function action(text, role, run, style) {
  const allowed = may(role);
  const why = store.saved ? SAVED : `This needs a token with the role ${role}.`;
  return h(
    "button",
    {
      class: style,
      disabled: !allowed,
      onclick: run,
      title: allowed ? undefined : why,
    },
    text,
  );
}

/** Says which role the disabled buttons need. @param {string} role */
export function missingRole(role) {
  if (may(role) || !store.whoami) return null;
  return h(
    "p",
    { class: "quiet" },
    `Your token has the role ${store.whoami.role}. ` + `Actions need the role ${role}.`,
  );
}

/** @param {Response} response @returns {Promise<string>} */
async function done(response) {
  return String((await response.json()).done);
}

/** @param {AppSummary} app @param {string} text */
function about(app, text) {
  return h("p", null, named(app.name), `, app ${app.app}: `, text);
}

/**
 * What a kill takes from an app.
 * @param {AppSummary} app @param {import("../base/types.js").EpochInfo | undefined} last
 */
function loss({ committed }, last) {
  // An app master that does not answer has committed more than its last report says.
  const epoch = Math.max(committed, last?.epoch ?? 0);
  if (epoch === 0) {
    return "it ends at once. It has no epoch of its own yet: a restart begins where it began.";
  }
  const at = last?.epoch === epoch ? last.committed_at : null;
  const age = at ? `, committed ${ago(at)},` : "";
  return (
    `it ends at once, without a last epoch. Epoch ${epoch}${age} is the last one that counts: ` +
    "a restart reads again what came after it."
  );
}

/**
 * @param {AppSummary} app
 * @param {() => import("../base/types.js").EpochInfo | undefined} last its last committed epoch
 */
export function appActions(app, last) {
  const path = `apps/${app.app}`;
  const stop = () =>
    ask({
      title: "Stop the app?",
      text: about(
        app,
        store.isJob
          ? "it commits a last epoch and ends. The same command continues from there."
          : "it commits a last epoch and ends. A restart continues from there.",
      ),
      action: "Stop",
      run: async () => done(await send("POST", `${path}/stop`)),
    });
  const kill = () =>
    ask({
      title: "Kill the app?",
      text: () => about(app, loss(app, last())),
      action: "Kill",
      danger: true,
      // Some names have characters that a person cannot type.
      typed: {
        label: `the name of the app, or: app ${app.app}`,
        texts: [app.name, `app ${app.app}`],
      },
      run: async () => done(await send("DELETE", path)),
    });
  const restart = () => {
    // If the answer is lost and the person tries again, one app starts.
    const key = changeKey();
    ask({
      title: "Restart the app?",
      text: about(
        app,
        (hasEnded(app) ? "it " : "it stops after a last epoch, and ") +
          "continues from its last epoch under a new number.",
      ),
      action: "Restart",
      run: async () => {
        const shown = openApp();
        const response = await send("POST", `${path}/restart`, { key });
        /** @type {import("../base/types.js").Submitted} */
        const started = await response.json();
        // The person may look at another app by now.
        if (openApp() === shown) location.hash = link(["apps", started.app]);
        return `App ${started.app} continues the work of app ${app.app}.`;
      },
    });
  };
  const savepoint = () =>
    ask({
      title: "Take a savepoint?",
      text: about(
        app,
        hasEnded(app)
          ? "its last epoch is kept under a name."
          : "it commits an epoch, which is kept under a name. Other apps can start from it.",
      ),
      action: "Take it",
      input: { label: "Name", help: "Letters, digits, - and _", pattern: SAVEPOINT },
      run: async (name) => {
        const began = Date.now();
        const response = await send("POST", `${path}/savepoints`, {
          body: { name },
          within: EPOCH_MS,
        });
        /** @type {import("../base/types.js").SavepointTaken} */
        const taken = await response.json();
        const time = seconds((Date.now() - began) / 1000);
        const text = `Savepoint ${taken.name} has epoch ${taken.epoch}; it took ${time}.`;
        return [text, taken.note].filter(Boolean).join(" ");
      },
    });
  if (store.isJob) {
    return h("div", { class: "buttons" }, !hasEnded(app) && action("Stop", "operator", stop));
  }
  return h(
    "div",
    { class: "buttons" },
    action("Savepoint", "operator", savepoint),
    action("Restart", "operator", restart),
    hasEnded(app) ? null : action("Stop", "operator", stop),
    hasEnded(app) ? null : action("Kill", "operator", kill, "danger"),
  );
}

/** Says whether the other nodes have room for the work of a node. @param {NodeEntry} node */
function room({ node, worker }) {
  const others = (store.nodes ?? []).filter(
    (it) => it.node !== node && it.worker?.alive && !it.worker.drains,
  );
  const free = others.reduce(
    (sum, { worker: it }) => sum + (it ? it.capacity.slots - it.used.slots : 0),
    0,
  );
  const used = worker?.used.slots ?? 0;
  // Without a leader, the list does not say which workers are alive.
  if (used === 0 || store.cluster?.stale) return "";
  const needs = `It needs ${several(used, "slot")}, and the other nodes have ${exact(free)} free`;
  return free >= used ? `${needs}.` : `${needs}: some of the processes will wait for room.`;
}

/** @param {NodeEntry} node */
export function nodeAction(node) {
  const path = `nodes/${encodeURIComponent(node.node)}`;
  const at = h("p", null, "Node ", named(node.listen || node.node), ": ");
  if (node.suspected && !node.votes) {
    return action("Forget", "admin", () =>
      ask({
        title: "Forget the node?",
        text: [
          at,
          h("p", null, "Do this if it will not return. If it does, it counts as a new node."),
        ],
        action: "Forget",
        danger: true,
        run: async () => done(await send("POST", `${path}/forget`)),
      }),
    );
  }
  if (!node.worker) return null;
  if (node.worker.drains) {
    return action("Accept work", "operator", () =>
      ask({
        title: "Let the node accept work again?",
        text: [
          at,
          h("p", null, "New processes can start there. Running ones stay where they are."),
        ],
        action: "Accept work",
        run: async () => done(await send("POST", `${path}/undrain`)),
      }),
    );
  }
  const processes = node.worker.processes.length;
  const moves =
    `${processes === 1 ? "its process moves" : `its ${exact(processes)} processes move`} to ` +
    "other nodes, and the apps continue from their last epochs. ";
  return action("Drain", "operator", () =>
    ask({
      title: "Drain the node?",
      text: [
        at,
        h(
          "p",
          null,
          processes > 0 ? moves : "",
          "It gets no new work until you let it. ",
          room(node),
        ),
      ],
      action: "Drain",
      run: async () => done(await send("POST", `${path}/drain`)),
    }),
  );
}

/**
 * Changes which masters vote. The cluster takes one change at a time.
 * @param {NodeEntry} node @param {import("../base/types.js").Voter[]} voters
 */
export function voterAction(node, voters) {
  const name = named(node.listen || node.node);
  const others = voters.filter((it) => it.node !== node.node);
  const more = voters.length + 1;
  /** @param {import("../base/types.js").Voter[]} wanted */
  const change = async (wanted) => {
    const list = wanted.map((it) => ({ node: it.node, address: it.address }));
    return done(await send("PUT", "voters", { body: { voters: list } }));
  };
  if (!node.votes) {
    if (node.suspected) return null;
    return action("Let it vote", "admin", () =>
      ask({
        title: "Let the master vote?",
        text: h(
          "p",
          null,
          name,
          `: it gets a copy of what the masters know. Then ${several(more, "master")} vote, and ` +
            `${several(lossesOf(more), "node")} can be lost.`,
        ),
        action: "Let it vote",
        run: () => change([...voters, { node: node.node, address: node.listen }]),
      }),
    );
  }
  if (others.length === 0) return null;
  return action("Remove its vote", "admin", () =>
    ask({
      title: "Remove the vote of the master?",
      text: h(
        "p",
        null,
        name,
        `: its node goes on running apps. Then ${several(others.length, "master")} ` +
          `${others.length === 1 ? "votes" : "vote"}, and ` +
          `${several(lossesOf(others.length), "node")} can be lost.`,
      ),
      action: "Remove",
      danger: true,
      run: () => change(others),
    }),
  );
}

/** Lets a master vote again whose data folder was lost. @param {NodeEntry} node */
export function readmitAction(node) {
  return action("Replace lost data", "admin", () =>
    ask({
      title: "Was the data folder lost?",
      text: h(
        "p",
        null,
        named(node.listen || node.node),
        ": it begins a new data folder, and the other masters discard the promises of the old " +
          "one. The node refuses this while its folder is intact.",
      ),
      action: "Begin a new folder",
      run: async () => done(await send("POST", `nodes/${encodeURIComponent(node.node)}/readmit`)),
    }),
  );
}

/** How many voters can be lost while the others are a majority. @param {number} of */
export const lossesOf = (of) => Math.max(0, Math.ceil(of / 2) - 1);
