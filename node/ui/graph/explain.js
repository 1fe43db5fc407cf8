/** Says in sentences why an app is as it is. */

import { hasFailed } from "../base/apps.js";
import { percent, seconds, several } from "../base/format.js";
import { BLOCKED_MIN, BUSY_MIN } from "./cause.js";

/** @typedef {import("../base/types.js").AppView} AppView */
/** @typedef {import("../base/types.js").ProcessorView} ProcessorView */
/** @typedef {ReturnType<typeof import("./cause.js").judge>} Judged */
/**
 * @typedef {"failed" | "cause" | "busy" | "victim" | "waits" | "ended" | "runs" | "unknown"} State
 */
/**
 * Names stand apart from the text, because they come from users. `about` is the processor that the
 * person should look at, if there is one.
 * @typedef {{state: State, text: (string | {name: string})[], about?: number}} Sentence
 */

/** An epoch is late if it is older than this many usual ones, and than [`EPOCH_AGE_MIN`]. */
const EPOCH_TIMES = 3;
/** In seconds. */
const EPOCH_AGE_MIN = 5;
/** Output that is hidden for longer after its commit needs attention, in seconds. */
const OUTPUT_AGE_MIN = 30;
const SKEW_MIN = 2;
/** A partition that is silent for a shorter time is not worth a sentence, in seconds. */
const SILENCE_MIN = 10;
/** A source that is held back for a larger share of the time hardly reads. */
const UNREAD_MIN = 0.9;
/** Tasks that a sentence names. */
const TASKS_SHOWN = 3;
export const SENTENCES_MAX = 4;

/**
 * The sentences about an app, the worst first.
 * @param {AppView} view @param {Judged} judged
 * @returns {Sentence[]}
 */
export function explain(view, judged) {
  /** @type {Sentence[]} */
  const found = [
    ...losses(view),
    ...begin(view),
    ...regions(view),
    // While no epoch commits, tasks wait for that, however fast they are.
    ...(view.halt?.cause === "epoch"
      ? [...epochs(view), ...slowness(view, judged)]
      : [...slowness(view, judged), ...epochs(view)]),
    ...silence(view),
  ];
  for (const processor of view.processors) {
    const { name, kind, output_age_seconds: age } = processor;
    const skew = skewOf(processor);
    if (age >= OUTPUT_AGE_MIN) {
      found.push({
        state: "cause",
        text: [
          "The output of ",
          { name },
          ` has been waiting for ${seconds(age)} to become visible.`,
        ],
      });
    }
    if (skew >= SKEW_MIN) {
      const why =
        kind === "source"
          ? "its partitions are uneven, or fewer than its tasks"
          : "its input is uneven";
      found.push({
        state: "waits",
        text: [
          "One task of ",
          { name },
          kind === "source" ? " reads " : " gets ",
          `${skew.toFixed(1)} times as much as the mean: ${why}.`,
        ],
      });
    }
  }
  if (view.quarantined > 0) {
    // The number only rises: some of the records may have been replayed or deleted since.
    const have = view.quarantined === 1 ? "has" : "have";
    found.push({
      state: "waits",
      text: [`${several(view.quarantined, "record")} ${have} been quarantined so far.`],
    });
  }
  return found.concat(doubles(view));
}

/**
 * How uneven the input of a processor is. Tasks that take turns look uneven for some seconds, and
 * sources that are held back read only what their readers accept.
 * @param {ProcessorView} of
 */
function skewOf({ kind, lasting_skew: lasting, blocked_most: blocked }) {
  if (kind === "source" && (blocked ?? 0) >= BLOCKED_MIN) return 0;
  return lasting ?? 0;
}

/** @param {AppView} view @returns {Sentence[]} */
function losses({ audit }) {
  if (audit.gaps === 0) return [];
  const text =
    `The checks between processes have found ${several(audit.gaps, "gap")}: report ` +
    "this with the logs of the app.";
  return [{ state: "failed", text: [text] }];
}

/** What arrived twice after a connection was lost. @param {AppView} view @returns {Sentence[]} */
function doubles({ audit: { duplicates } }) {
  if (duplicates === 0) return [];
  const were = duplicates === 1 ? "was" : "were";
  const text =
    `${several(duplicates, "message")} between processes ${were} sent twice and dropped: ` +
    "no record counts twice.";
  return [{ state: "runs", text: [text] }];
}

/** An app master knows no tasks before it has read the log. @param {AppView} view */
function begin({ stage }) {
  /** @type {Sentence[]} */
  const found = [{ state: "waits", text: ["The app master reads the commit log of the app."] }];
  return stage === "new" || stage === "opening" ? found : [];
}

/**
 * The tasks that do not run.
 * @param {AppView} view @returns {Sentence[]}
 */
function regions(view) {
  const { regions: all, committed } = view;
  const from = committed > 0 ? `from epoch ${committed}` : "from the beginning";
  /** @param {State} state @param {typeof all} of @param {string} what @returns {Sentence[]} */
  const sentence = (state, of, what) => {
    if (of.length === 0) return [];
    const tasks = of.reduce((sum, it) => sum + it.tasks, 0);
    const failures = of.reduce((most, it) => Math.max(most, it.failures), 0);
    const [are, have] = tasks === 1 ? ["is", "It has"] : ["are", "They have"];
    const again = failures > 1 ? ` ${have} failed ${failures} times in a row.` : "";
    return [{ state, text: [`${several(tasks, "task")} ${are} ${what} ${from}.${again}`] }];
  };
  const lost = hasFailed(view) ? all.filter((it) => it.state === "down") : [];
  const others = all.filter((it) => !lost.includes(it));
  return [
    ...sentence("failed", lost, "down and waiting to start again"),
    ...sentence("waits", others, "starting"),
  ];
}

/**
 * @param {AppView} view @param {Judged} judged
 * @returns {Sentence[]}
 */
function slowness({ processors }, { states, holders, slower }) {
  const known = new Map(processors.map((it) => [it.id, it]));
  const blocked = (/** @type {number} */ id) => known.get(id)?.blocked_most ?? 0;
  const nameOf = (/** @type {number} */ id) => ({ name: known.get(id)?.name ?? "" });
  /** The processors that each one holds back. @type {Map<number, number[]>} */
  const held = new Map(processors.map((it) => [it.id, []]));
  for (const [victim, holder] of holders) {
    const cause = states.get(holder) === "runs" ? slower.get(holder) : holder;
    held.get(cause ?? holder)?.push(victim);
  }
  /** @type {{share: number, isSure: boolean, about: number, text: Sentence["text"]}[]} */
  const found = [];
  for (const { id, name, kind, busy_most: busy = null } of processors) {
    if (states.get(id) !== "cause") continue;
    const victims = held.get(id) ?? [];
    victims.sort((a, b) => blocked(b) - blocked(a));
    const isBlocked = kind === "sink" && blocked(id) >= Math.max(BLOCKED_MIN, busy ?? 0);
    if (victims.length === 0 && !isBlocked && busy !== null) {
      found.push({ share: busy, isSure: true, about: id, text: [{ name }, `${takes(busy)}.`] });
    } else if (victims.length === 0 || isBlocked) {
      const share = blocked(id);
      const text = ` waits ${percent(share)} of the time for what it writes to.`;
      found.push({ share, isSure: true, about: id, text: [{ name }, text] });
    } else {
      const more = victims.length > 1 ? ` and ${victims.length - 1} more` : "";
      const [victim, share, other] = [nameOf(victims[0]), blocked(victims[0]), slower.get(id)];
      const waits = ` waits for it ${percent(share)} of the time.`;
      const text = [{ name }, " holds ", victim, `${more} back: `, victim, waits];
      const isBusy = (busy ?? 0) >= BUSY_MIN;
      if (busy !== null) text.push(" ", { name }, isBusy ? `${takes(busy)}.` : idles(busy));
      else if (other !== undefined) {
        const why = ": each epoch has to come over all of its inputs.";
        text.push(" If ", { name }, " is not busy, it waits for ", nameOf(other), why);
      }
      const isSure = busy === null ? other === undefined : isBusy;
      found.push({ share, isSure, about: id, text });
    }
  }
  found.sort((a, b) => Number(b.isSure) - Number(a.isSure) || b.share - a.share);
  if (found.length === 0) return pace(processors, states);
  return found.map(({ about, text }) => ({ state: "cause", about, text }));
}

/** @param {number} busy */
const takes = (busy) => ` takes ${percent(busy)} of an executor's time`;

/** @param {number} busy */
const idles = (busy) =>
  ` takes only ${percent(busy)} of an executor's time: it waits for something else, such as a ` +
  "service, its other inputs or the checkpoint store.";

/**
 * The processor that sets the pace although nothing waits for it: a source that does the slow work
 * itself has no writer to hold back.
 * @param {ProcessorView[]} processors @param {Judged["states"]} states @returns {Sentence[]}
 */
function pace(processors, states) {
  const busy = processors.filter((it) => states.get(it.id) === "busy");
  const [most] = busy.sort((a, b) => (b.busy_most ?? 0) - (a.busy_most ?? 0));
  if (!most) return [];
  const text = [
    { name: most.name },
    `${takes(most.busy_most ?? 0)}: the app can hardly go faster.`,
  ];
  return [{ state: "cause", about: most.id, text }];
}

/** @param {AppView} view @returns {Sentence[]} */
function epochs({ open, epochs, processors }) {
  if (!open) return [];
  const durations = epochs.map((it) => it.duration_seconds).sort((a, b) => a - b);
  const usual = durations[Math.floor(durations.length / 2)] ?? 0;
  if (open.age_seconds < Math.max(EPOCH_AGE_MIN, EPOCH_TIMES * usual)) return [];
  /** @type {Sentence["text"]} */
  const text = [`Epoch ${open.epoch} is ${seconds(open.age_seconds)} old and waits for `];
  if (open.waiting.length === 0) return [{ state: "cause", text: [...text, "its commit."] }];
  open.waiting.slice(0, TASKS_SHOWN).forEach((task, at) => {
    const { processor, index } = taskPlace(task);
    const name = processors.find((it) => it.id === processor)?.name ?? task;
    text.push(at > 0 ? ", " : "", { name }, ` ${index}`);
  });
  const left = (open.waiting_tasks ?? open.waiting.length) - TASKS_SHOWN;
  text.push(left > 0 ? ` and ${several(left, "more task", "more tasks")}.` : ".");
  return [{ state: "cause", text }];
}

/**
 * The partition for which event time waits, with or without windows.
 * @param {AppView} view @returns {Sentence[]}
 */
function silence({ min_clock: clock, processors }) {
  if (!clock?.partition || (clock.since_seconds ?? 0) < SILENCE_MIN) return [];
  const source = processors.find((it) => it.name === clock.source);
  // While its source cannot send or does not run, a partition may well have records.
  const isUnread = (source?.blocked_most ?? 0) >= UNREAD_MIN;
  if (isUnread || (source && source.down + source.deploying > 0)) return [];
  const of = clock.source ? [" of ", { name: clock.source }] : [];
  const silent = seconds(clock.since_seconds);
  const since = `, which has been silent for ${silent}. Open windows wait with it.`;
  return [
    {
      state: "cause",
      text: ["Event time waits for partition ", { name: clock.partition }, ...of, since],
    },
  ];
}

/** The processor and the index in a task's name, such as `p2[7]`. @param {string} task */
export function taskPlace(task) {
  const [, processor, index] = /^p(\d+)\[(\d+)\]$/.exec(task) ?? [];
  return { processor: Number(processor ?? -1), index: Number(index ?? 0) };
}
