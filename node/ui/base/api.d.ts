// What a node answers. `tests/api-types.js` writes this file; a test refuses an old one.
export type AppActivity = {
  app: number;
  clock_lag_seconds: number | null;
  epoch_age_seconds: number | null;
  halt: Halt | null;
  quarantined: number;
  quarantined_at: number | null;
  records_per_second: number | null;
};
export type AppDates = {
  app: number;
  by: string | null;
  ended_at: number | null;
  submitted_at: number | null;
};
export type AppDetail = {
  live: AppLive | null;
  live_missing: string | null;
  processes: PlacedProcess[];
  spec: Spec;
  summary: AppSummary;
  term: number;
};
export type AppErrors = {
  failures: AppFailure[];
  outcome: string | null;
  waiting: string | null;
};
export type AppFailure = {
  process: PlacedProcess;
  reason: string;
};
export type AppHistory = {
  at: number[];
  blocked_most: (number | null)[];
  busy_most: (number | null)[];
  bytes_in_per_second: (number | null)[];
  clock_lag_seconds: (number | null)[];
  executors: (number | null)[];
  latency_p99_seconds: (number | null)[];
  processor: string | null;
  queue_bytes: (number | null)[];
  records_in_per_second: (number | null)[];
  records_out_per_second: (number | null)[];
  rescaled: Rescaled[];
  state_bytes: (number | null)[];
};
export type AppLive = {
  audit: Audit;
  committed: number;
  epochs: EpochInfo[];
  halt: Halt | null;
  in_flight: number;
  links: LinkInfo[];
  min_clock: ClockHolder | null;
  open: OpenEpoch | null;
  processors: ProcessorInfo[];
  quarantined: number;
  records: number;
  recovered: number;
  recoveries: number;
  regions: RegionInfo[];
  stage: string;
  tasks: TaskInfo[];
  term: number;
};
export type AppMetrics = {
  refused: number;
  series: OwnMetric[];
};
export type AppState =
  "waiting" | "running" | "stopping" | "killing" | "finished" | "stopped" | "killed" | "failed";
export type AppSummary = {
  app: number;
  by: string | null;
  clock_lag_seconds: number | null;
  committed: number;
  condition: string;
  ended_at: number | null;
  epoch_age_seconds: number | null;
  executors: number;
  executors_running: number;
  halt: Halt | null;
  name: string;
  priority: number;
  quarantined: number | null;
  quarantined_at: number | null;
  reason: string;
  records_per_second: number | null;
  restarts: number;
  state: AppState;
  submitted_at: number | null;
};
export type AppView = {
  at: number;
  audit: Audit;
  committed: number;
  epochs: EpochInfo[];
  halt: Halt | null;
  in_flight: number;
  min_clock: ClockHolder | null;
  open: OpenEpoch | null;
  processors: ProcessorView[];
  quarantined: number;
  records: number;
  records_per_second: number | null;
  recovered: number;
  recoveries: number;
  regions: RegionView[];
  stage: string;
  tasks: TaskInfo[];
  term: number;
};
export type AppWhy = {
  text: string;
  windows: OpenWindow[];
};
export type Applied = {
  action: ApplyAction;
  app: Submitted;
  differences: string[];
  input: InputCheck | null;
  preview: ChangePreview | null;
};
export type ApplyAction = "submit" | "resume" | "update" | "scale" | "nothing" | "wait";
export type Audit = {
  checked: number;
  duplicates: number;
  gaps: number;
};
export type AutoscaledApp = {
  app: number;
  decisions: ScalingDecision[];
  held: boolean;
  max: number;
  min: number;
  wanted: number;
};
export type Autoscaling = {
  apps: AutoscaledApp[];
  nodes_wanted: number | null;
};
export type ChangePreview = {
  app: number;
  dag: Dag | null;
  graph: string[];
  name: string;
  notes: string[];
  problems: string[];
  state: SavedState[];
  stays?: boolean;
};
export type CheckedNode = {
  address: string;
  checkup: NodeCheckup | null;
  error: string | null;
  node: string;
  version: string;
};
export type ClockHolder = {
  event_time_us: number | null;
  idle_partitions: number;
  partition: string | null;
  processor: string;
  since_seconds: number | null;
  source: string | null;
  task: string;
};
export type ClusterCheckup = {
  findings: Finding[];
  nodes: CheckedNode[];
};
export type ClusterInfo = {
  capacity: ResourcesInfo;
  cluster: string;
  leader: string | null;
  node: string;
  nodes: number;
  stale: boolean;
  term: number;
  updates: number;
  uptime_seconds: number;
  used: ResourcesInfo;
  version: string;
  voters: Voter[];
  warning: string | null;
  workers: number;
};
export type ConnectorInfo = {
  name: string;
  of: string;
  value: number;
};
export type Dag = {
  dot: string;
  edges: EdgeInfo[];
  output: Record<string, string>;
  processors: ProcessorInfo[];
  text: string;
};
export type Done = {
  done: string;
};
export type Echo = {
  padding: string;
  time: number;
};
export type EdgeInfo = {
  from: number;
  input: number;
  output: number;
  partitioner: string;
  record: string;
  timed: boolean;
  to: number;
};
export type EpochInfo = {
  bytes: number;
  committed_at: number | null;
  duration_seconds: number;
  epoch: number;
};
export type Event =
  | {
      cluster: ClusterInfo;
    }
  | {
      nodes: NodeEntry[];
    }
  | {
      apps: AppSummary[];
    };
export type ExecutorInfo = {
  process: PlacedProcess;
  tasks: TaskInfo[];
};
export type Finding = {
  advice: string;
  nodes: string[];
  severity: Severity;
  what: string;
};
export type FolderSeen = {
  error: string | null;
  folder: string;
  hidden_by: string | null;
};
export type Halt = {
  cause: HaltCause;
  seconds: number;
};
export type HaltCause = "start" | "failure" | "epoch" | "output" | "unknown";
export type Incident = {
  address: string | null;
  app: number | null;
  at: number;
  by: string | null;
  kind: IncidentKind;
  node: string;
  planned: boolean;
  process: string | null;
  text: string;
};
export type IncidentKind = "exit" | "roll_back" | "action" | "leader" | "autoscaling" | "unknown";
export type Incidents = {
  incidents: Incident[];
  missing: string[];
};
export type InputCheck = {
  detail: string;
  verdict: InputVerdict;
};
export type InputVerdict = "same" | "changed" | "unknown";
export type JobDescription = {
  arguments: string[];
  engine: string;
  graph: Dag | null;
  name: string;
  options: JobOption[] | null;
  parallelism: number | null;
  problems: string[];
};
export type JobOption = {
  choices: string[];
  default: string[];
  help: string;
  name: string;
  option: string | null;
  repeats: boolean;
  required: boolean;
  runtime: boolean;
  takes_value: boolean;
};
export type KeyState = {
  entries: StateEntry[];
  epoch: number;
  operator: string;
};
export type LinkInfo = {
  audit: Audit;
  bytes_in: number;
  bytes_out: number;
  peer: string;
  process: string;
  reconnects: number;
};
export type LogEnd = {
  address: string | null;
  cut: boolean;
  node: string;
  process: string;
  text: string;
};
export type Logs = {
  logs: LogEnd[];
  missing: string[];
};
export type MetricFamily = {
  help: string;
  kind: string;
  name: string;
  samples: MetricSample[];
};
export type MetricSample = {
  count: number | null;
  labels: Record<string, string>;
  value: number;
};
export type NodeCheckup = {
  address: string;
  authority_days_left: number | null;
  certificate_days_left: number | null;
  clock_offset_seconds: number | null;
  job_ports: string | null;
  node: string;
  peers: PeerCheckup[];
  store: Reach;
  store_id: string | null;
  version: string;
};
export type NodeEntry = {
  certificate_expires_at: number | null;
  http: string;
  leads: boolean;
  listen: string;
  load: number | null;
  node: string;
  suspected: boolean;
  version: string;
  votes: boolean;
  worker: WorkerInfo | null;
};
export type NodeProcesses = {
  at: number;
  own: ProcessUsage;
  processes: ProcessUsage[];
};
export type OpenEpoch = {
  age_seconds: number;
  epoch: number;
  waiting: string[];
  waiting_tasks: number;
};
export type OpenWindow = {
  end_us: number;
  held_by: string;
  keys: number | null;
  partition: string | null;
  processor: string;
  since: number | null;
  source: string;
  task: string;
};
export type OutputRecord = {
  cut: boolean;
  event_time_us: number | null;
  received_us: number;
  task: number;
  text: string;
};
export type OwnMetric = {
  kind: string;
  labels: Record<string, string>;
  mean: number | null;
  name: string;
  p50: number | null;
  p99: number | null;
  processor: string;
  value: number;
};
export type PeerCheckup = {
  address: string;
  clock_offset_seconds: number | null;
  job_port: Reach | null;
  large_packets: Reach | null;
  node: string;
  node_port: Reach;
  rest: Reach;
  suspected: boolean;
};
export type PlacedProcess = {
  app: number;
  detail: string | null;
  executor: number | null;
  node: string;
  state: string;
  term: number | null;
};
export type ProbeSeen = {
  error: string | null;
  found: boolean;
};
export type ProcessUsage = {
  app: number | null;
  cpu_seconds: number;
  executor: number | null;
  memory_bytes: number;
  pid: number;
  threads: number;
};
export type ProcessorInfo = {
  id: number;
  kind: string;
  name: string;
  operators: string[];
  parallelism: number;
};
export type ProcessorView = {
  blocked: number | null;
  blocked_most: number | null;
  blocked_task: number | null;
  busy: number | null;
  busy_most: number | null;
  bytes_in_per_second: number | null;
  bytes_out_per_second: number | null;
  crowded_by: number | null;
  deploying: number;
  down: number;
  ended: number;
  id: number;
  kind: string;
  lasting_skew: number | null;
  late: number;
  latency_p50_seconds: number | null;
  latency_p99_seconds: number | null;
  name: string;
  output_age_seconds: number;
  parallelism: number;
  quarantined: number;
  queue_bytes: number;
  queue_most_bytes: number;
  records_in_per_second: number | null;
  records_out_per_second: number | null;
  skew: number | null;
  state_bytes: number;
  tasks: number;
  watermark_us: number | null;
};
export type QuarantineDropped = {
  cut: boolean;
  objects: number;
  reasons?: Record<string, number>;
  records: number;
};
export type QuarantineGroup = {
  error: string;
  id: string;
  operator: string;
  records: number;
};
export type QuarantineReplayed = {
  cut: boolean;
  epoch: number | null;
  kept: number;
  late: number;
  reasons: Record<string, number>;
  refused: number;
  replayed: number;
};
export type QuarantineSummary = {
  cut: boolean;
  groups: QuarantineGroup[];
  objects: QuarantinedObject[];
  records: number;
};
export type QuarantinedObject = {
  epoch: number;
  object: string;
  records: number;
};
export type Reach = {
  address: string;
  error: string | null;
  seconds: number;
};
export type Ready = {
  ready: boolean;
  reason?: string;
};
export type RegionInfo = {
  failures: number;
  state: string;
  tasks: string[];
};
export type RegionView = {
  failures: number;
  state: string;
  tasks: number;
};
export type Rescaled = {
  at: number;
  from: number;
  processor: string;
  to: number;
};
export type ResourcesInfo = {
  memory_bytes: number;
  slots: number;
};
export type Role = "viewer" | "operator" | "admin" | "node";
export type SavedState = {
  bytes: number;
  kept: boolean;
  partitions: number;
  processor: string;
};
export type SavepointInfo = {
  bytes: number;
  complete: boolean;
  from: string;
  name: string;
  objects: number;
};
export type SavepointTaken = {
  epoch: number;
  from: string;
  name: string;
  note?: string;
};
export type ScalingDecision = {
  at: number;
  text: string;
};
export type Severity = "error" | "warning";
export type ShunnedNode = {
  node: string;
  reason: string;
};
export type SinkOutput = {
  records: OutputRecord[];
};
export type Spec = {
  app_master: ResourcesInfo;
  arguments: string[];
  binary: string;
  executor: ResourcesInfo;
  executors: number;
  from: string | null;
  labels: Record<string, string>;
  priority: number;
  state: string;
  strategy: string;
};
export type StateEntry = {
  key: unknown;
  of?: unknown;
  state: string;
  value: unknown;
};
export type Submitted = {
  app: number;
  arguments: string[];
  graph: string;
  name: string;
  note?: string;
  output?: Record<string, string>;
};
export type TaskInfo = {
  attempt: string;
  blocked_seconds: number;
  busy_seconds: number | null;
  bytes_in: number;
  bytes_out: number;
  connector: ConnectorInfo[];
  credit_bytes: number | null;
  ended: boolean;
  epoch: number;
  executor: number;
  index: number;
  is_source: boolean;
  late: number;
  latency_p99_seconds: number | null;
  output_age_seconds: number;
  output_bytes: number;
  processor: string;
  quarantined: number;
  queue_bytes: number;
  records_in: number;
  records_out: number;
  snapshot_bytes: number;
  snapshot_seconds: number;
  state: string;
  state_bytes: number;
  task: string;
  watermark_us: number | null;
};
export type Uploaded = {
  sha256: string;
};
export type Version = {
  version: string;
};
export type VersionInfo = {
  app: number;
  arguments: string[];
  binary: string;
  committed: number;
  executors: number;
  in_trouble: boolean;
  on_probation: boolean;
  reason: string;
  state: AppState;
  worked: boolean;
};
export type Voter = {
  address?: string;
  leads?: boolean;
  node: string;
};
export type Voters = {
  stale: boolean;
  voters: Voter[];
};
export type Whoami = {
  name: string;
  role: Role;
};
export type WorkerInfo = {
  address: string;
  alive: boolean;
  capacity: ResourcesInfo;
  drains: boolean;
  labels: Record<string, string>;
  node: string;
  processes: PlacedProcess[];
  used: ResourcesInfo;
};
