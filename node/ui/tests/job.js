/** Runs an example in one process, with its dashboard. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

import { pause, PROGRAMS } from "./nodes.js";

/** @param {string} example @param {string[]} options */
export function startJob(example, options) {
  const folder = mkdtempSync(join(tmpdir(), "gear-job-"));
  const job = spawn(resolve(`${PROGRAMS}/examples/${example}`), [...options, "--dashboard"], {
    cwd: folder,
    stdio: ["ignore", "ignore", "pipe"],
  });
  const exit = new Promise((done) => job.once("exit", done));
  let said = "";
  job.stderr.on("data", (part) => {
    said += part;
  });
  return {
    exit,
    said: () => said,
    async address() {
      while (!/dashboard\.token\n/.test(said)) {
        assert.equal(job.exitCode, null, said);
        await pause(20);
      }
      const [, address, file] = /dashboard: (\S+) with the token in (.+)/.exec(said) ?? [];
      return `${address}#token=${readFileSync(file ?? "", "utf8")}`;
    },
    async end() {
      job.kill("SIGKILL");
      await exit;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
