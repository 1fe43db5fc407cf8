/**
 * Compares the types that the pages use with the made answers, which a test of the node compares with
 * the REST interface. So a field that the interface renames is found wherever a page reads it.
 */

import type * as types from "../base/types.js";
import AppDetail from "./answers/AppDetail.json";
import AppSummary from "./answers/AppSummary.json";
import ClusterInfo from "./answers/ClusterInfo.json";
import Dag from "./answers/Dag.json";
import Done from "./answers/Done.json";
import Logs from "./answers/Logs.json";
import NodeEntry from "./answers/NodeEntry.json";
import QuarantineDropped from "./answers/QuarantineDropped.json";
import QuarantineReplayed from "./answers/QuarantineReplayed.json";
import QuarantineSummary from "./answers/QuarantineSummary.json";
import SavepointInfo from "./answers/SavepointInfo.json";
import SavepointTaken from "./answers/SavepointTaken.json";
import Submitted from "./answers/Submitted.json";
import TaskInfo from "./answers/TaskInfo.json";
import Whoami from "./answers/Whoami.json";
import AppHistory from "./answers/AppHistory.json";
import AppView from "./answers/AppView.json";
import AppWhy from "./answers/AppWhy.json";
import ChangePreview from "./answers/ChangePreview.json";
import ClusterCheckup from "./answers/ClusterCheckup.json";
import Incidents from "./answers/Incidents.json";
import JobDescription from "./answers/JobDescription.json";
import NodeProcesses from "./answers/NodeProcesses.json";
import Uploaded from "./answers/Uploaded.json";
import VersionInfo from "./answers/VersionInfo.json";

/** A type without its lists of words: TypeScript knows of a word in JSON only that it is a text. */
type Loose<T> = T extends string
  ? string
  : T extends (infer Item)[]
    ? Loose<Item>[]
    : T extends object
      ? { [Name in keyof T]: Loose<T[Name]> }
      : T;

AppDetail satisfies Loose<types.AppDetail>;
AppSummary satisfies Loose<types.AppSummary>;
ClusterInfo satisfies Loose<types.ClusterInfo>;
Dag satisfies Loose<types.Dag>;
Done satisfies Loose<types.Done>;
Logs satisfies Loose<types.Logs>;
NodeEntry satisfies Loose<types.NodeEntry>;
QuarantineDropped satisfies Loose<types.QuarantineDropped>;
QuarantineReplayed satisfies Loose<types.QuarantineReplayed>;
QuarantineSummary satisfies Loose<types.QuarantineSummary>;
SavepointInfo satisfies Loose<types.SavepointInfo>;
SavepointTaken satisfies Loose<types.SavepointTaken>;
Submitted satisfies Loose<types.Submitted>;
TaskInfo satisfies Loose<types.TaskInfo>;
Whoami satisfies Loose<types.Whoami>;
AppHistory satisfies Loose<types.AppHistory>;
AppView satisfies Loose<types.AppView>;
AppWhy satisfies Loose<types.AppWhy>;
ChangePreview satisfies Loose<types.ChangePreview>;
ClusterCheckup satisfies Loose<types.ClusterCheckup>;
Incidents satisfies Loose<types.Incidents>;
JobDescription satisfies Loose<types.JobDescription>;
NodeProcesses satisfies Loose<types.NodeProcesses>;
Uploaded satisfies Loose<types.Uploaded>;
VersionInfo satisfies Loose<types.VersionInfo>;
