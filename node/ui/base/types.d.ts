// The answers that the pages read. `api.d.ts` has those of a node. Here is what is different for the
// pages, because they also read the answers of jobs in one process.

import type * as api from "./api.js";

export type {
  AppHistory,
  AppMetrics,
  AppWhy,
  Autoscaling,
  CheckedNode,
  ClusterCheckup,
  ClusterInfo,
  Dag,
  Done,
  Finding,
  Halt,
  Incident,
  Incidents,
  JobDescription,
  JobOption,
  KeyState,
  LinkInfo,
  LogEnd,
  Logs,
  NodeProcesses,
  OpenWindow,
  OwnMetric,
  PeerCheckup,
  ShunnedNode,
  PlacedProcess,
  ProcessorInfo,
  QuarantineDropped,
  QuarantineGroup,
  QuarantineReplayed,
  QuarantineSummary,
  QuarantinedObject,
  Reach,
  SavepointInfo,
  SavepointTaken,
  SinkOutput,
  Submitted,
  Uploaded,
  Voter,
  Whoami,
} from "./api.js";

/** Some fields can be missing. */
type Without<T, Names extends keyof T> = Omit<T, Names> & Partial<Pick<T, Names>>;
/** Some fields have other types. */
type With<T, Fields> = Omit<T, keyof Fields> & Fields;

export type AppSummary = Without<
  api.AppSummary,
  | "halt"
  | "submitted_at"
  | "by"
  | "ended_at"
  | "records_per_second"
  | "clock_lag_seconds"
  | "epoch_age_seconds"
  | "quarantined"
  | "quarantined_at"
>;
export type ChangePreview = Without<api.ChangePreview, "dag">;
export type ClockHolder = Without<api.ClockHolder, "source" | "partition" | "since_seconds">;
export type EpochInfo = Without<api.EpochInfo, "committed_at">;
export type NodeEntry = Without<api.NodeEntry, "certificate_expires_at">;
export type ProcessorView = Without<
  api.ProcessorView,
  "busy" | "busy_most" | "crowded_by" | "lasting_skew"
>;
export type TaskInfo = Without<api.TaskInfo, "latency_p99_seconds" | "busy_seconds">;
export type VersionInfo = Without<api.VersionInfo, "executors">;

/** What both reports of an app master have. */
interface Report {
  halt?: api.Halt | null;
  epochs: EpochInfo[];
  min_clock: ClockHolder | null;
  tasks: TaskInfo[];
}
export type AppLive = With<api.AppLive, Report>;
export type AppView = With<api.AppView, Report & { processors: ProcessorView[] }>;
export type AppDetail = With<api.AppDetail, { summary: AppSummary; live: AppLive | null }>;

/** `kind` is `job` for a job that runs in one process, and serves its own pages. */
export type Version = api.Version & { kind?: string };
