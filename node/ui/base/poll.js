/** Asks the node for something again and again, while the page is visible. */

import { get, isUnknownEndpoint } from "./rest.js";
import { noteRefusal, redraw, SIGNED_IN } from "./store.js";

/** Asking may take this share of the time, so that what is large is asked for less often. */
const BUSY_SHARE = 0.2;
/** An answer is old if the next one is later than planned by this time, and by one pause. */
const LATE_MS = 10_000;

/** @template T */
export class Poll {
  /** @param {string} path @param {number} every milliseconds between two answers */
  constructor(path, every) {
    this.path = path;
    this.every = every;
    /** @type {T | null} */
    this.answer = null;
    /** Why there is no newer answer. @type {import("./rest.js").Problem | null} */
    this.problem = null;
    /** When the next answer must have come, in milliseconds. */
    this.due = Infinity;
    /** True if the server lacks this endpoint, as a job in one process lacks some. */
    this.isUnknown = false;
    this.cancel = new AbortController();
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    this.isBusy = false;
    this.wake = () => void this.ask();
    document.addEventListener("visibilitychange", this.wake);
    const again = () => {
      if (this.problem?.code === "no_token") this.problem = null;
      this.wake();
    };
    addEventListener(SIGNED_IN, again, { signal: this.cancel.signal });
    this.wake();
  }

  close() {
    this.cancel.abort();
    clearTimeout(this.timer);
    document.removeEventListener("visibilitychange", this.wake);
  }

  /** True if the answer is not what is so now: the node does not answer, or the page was hidden. */
  get isOld() {
    return this.problem !== null || Date.now() > this.due;
  }

  /** Asks at once, for instance after an action. */
  async ask() {
    if (this.isBusy || this.isUnknown || document.hidden) return;
    clearTimeout(this.timer);
    this.isBusy = true;
    const began = performance.now();
    try {
      this.answer = await get(this.path, this.cancel.signal);
      this.problem = null;
    } catch (error) {
      if (this.cancel.signal.aborted) return;
      this.problem = noteRefusal(error);
      this.isUnknown = isUnknownEndpoint(this.problem);
    }
    this.isBusy = false;
    const wait = Math.max(this.every, (performance.now() - began) / BUSY_SHARE);
    if (!this.problem) this.due = Date.now() + 2 * wait + LATE_MS;
    if (!this.isUnknown) this.timer = setTimeout(this.wake, wait);
    redraw();
  }
}
