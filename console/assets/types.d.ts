// The answers of the console's server. Each type follows a Rust type in console/src.

type Level = "good" | "plain" | "warning" | "bad";

interface Finding {
  level: Level;
  title: string;
  text: string;
  runbook?: string;
}

interface Vitals {
  syncP99Micros: number | null;
  requestP99Micros: number | null;
  requests: number;
  failedRequests: number;
  spanMs: number;
}

interface MemberRow {
  id: string;
  name: string;
  role: string;
  state: Finding;
  score: number | null;
  fastScore: number | null;
  verdict: [number, string] | null;
  lagEntries: number | null;
  disk: [number, number] | null;
  version: string | null;
  address: string | null;
  uptimeSeconds: number | null;
  residentBytes: number | null;
  certificateExpiryMs: number | null;
  vitals?: Vitals | null;
  roundTrips: (number | null)[];
}

interface StorageSizes {
  totalBytes: number;
  liveBytes: number;
  quotaBytes: number;
  keys: number;
  revision: number;
}

interface Quota {
  name: string;
  bytesMax: number | null;
  keysMax: number | null;
  isCounting: boolean;
  fullest: { prefix: string; bytes: number; keys: number; percent: number }[];
  count: number;
}

interface Overview {
  title: string;
  writes: Finding;
  members: MemberRow[];
  storage: StorageSizes | null;
  quotas: Quota[];
  backup: Finding | null;
  findings: Finding[];
  isPlayground: boolean;
}

interface Played {
  text: string;
  faults: string[];
}

interface ServedLine {
  member: string;
  rate: (number | null)[];
  p99Micros: (number | null)[];
  failureRate: (number | null)[];
  syncP99Micros: (number | null)[];
  cpu: (number | null)[];
  residentBytes: (number | null)[];
  totalBytes: (number | null)[];
  shed: [number, number, string][];
}

interface ScoreLine {
  member: string;
  name: string;
  slow: (number | null)[];
  fast: (number | null)[];
  led: [number, number][];
}

interface Streak {
  kind: "verdict";
  reason: string;
  untilMs: number;
  windows: number;
  points: number;
  evidenceIndex: number;
}

type LedgerEvent = { member: string; name: string; atMs: number; index: number } & (
  | Streak
  | { kind: "leader"; previous: string; term: number; isHandedOver: boolean; cause: string | null }
  | { kind: "outage"; untilMs: number; isOngoing?: boolean }
  | { kind: "shed"; untilMs: number; evidence: string }
  | { kind: "joined" | "left" }
);

interface Behaviour {
  fromMs: number;
  toMs: number;
  lines: ScoreLine[];
  served: ServedLine[];
  events: LedgerEvent[];
  omittedEvents: number;
  hasEarlier: boolean;
  isFromMongodb: boolean;
  silentSinceMs: number | null;
  problem: string | null;
}

interface Evidence {
  atMs: number;
  points: number;
  text: string;
  measures: { name: string; isTime: boolean; isCause: boolean; own: number | null; othersMedian: number | null }[];
}

interface Size {
  keys: number;
  versions: number;
  liveBytes: number;
  totalBytes: number;
}

type Child = Size & { hex: string; name: string; isPrefix: boolean };

interface Listing {
  children: Child[];
  count: number;
  total: Size;
}

interface Keys {
  keys: Child[];
  next: [string, string] | null;
}

interface Lease {
  id: string;
  ttlSeconds: number;
  remainingSeconds: number;
}

interface Version {
  revision: string;
  readAt: string;
  valueBytes: number | null;
}

interface KeyHistory {
  name: string;
  versions: Version[];
  count: number;
  createRevision: string;
  lease: Lease | null;
}

interface Value {
  format: "json" | "kubernetes" | "raw" | "hex" | "hidden";
  text: string;
  isEscaped: boolean;
}

interface ChangeBar {
  firstRevision: string;
  atMs: number | null;
  puts: number;
  deletes: number;
  beginsMassDelete: boolean;
}

interface ChangePeriod {
  firstRevision: string;
  lastRevision: string;
  atMs: number | null;
  prefix: string;
  created: number;
  updated: number;
  deleted: number;
  isMassDelete: boolean;
  hasLostPuts: boolean;
  command: string | null;
}

interface Changes {
  after: string;
  until: string;
  hasEarlier: boolean;
  isComplete: boolean;
  mayLackMarks: boolean;
  bars: ChangeBar[];
  periods: ChangePeriod[];
}

interface ClientName {
  user: string;
  address: string;
}

interface Claim {
  keyHex: string;
  lease: Lease;
  renewal: { client: ClientName; member: string; ageMs: number | null } | null;
}

interface Clients {
  busiest: {
    client: ClientName;
    requestsPerSecond: number;
    receivedBytesPerSecond: number;
    sentBytesPerSecond: number;
    requestSecondsPerSecond: number;
    requests: number;
  }[];
  lagging: { client: ClientName; member: string; watchers: number; revisionsBehind: number; keys: string }[];
  isDenied: boolean;
  locks: { name: string; claims: Claim[]; unlisted: number }[];
  hasMoreLocks: boolean;
  problems: string[];
}

interface RecordedRequest {
  atMs: number;
  member: string;
  method: string;
  client: ClientName;
  code: string;
}

interface Requests {
  slowest: (RecordedRequest & {
    tookMicros: number;
    keys: number | null;
    requestBytes: number;
    responseBytes: number;
    range: string;
  })[];
  thresholdsMicros: number[];
  actions: (RecordedRequest & { subject: string; count: number })[];
  isDenied: boolean;
  problems: string[];
}

interface Answers {
  overview: Overview;
  behaviour: Behaviour;
  evidence: Evidence;
  usage: Listing;
  keys: Keys;
  history: KeyHistory;
  value: Value;
  changes: Changes;
  clients: Clients;
  requests: Requests;
  manual: Content;
  play: Played;
}

/** The last answer to a question, and why there is no newer one. Both are missing while the first is awaited. */
interface Reading<T> {
  answer?: T;
  problem?: string;
  ageMs?: number;
  /** A newer answer should have come by now. */
  isOld?: boolean;
}

type Attributes = Record<string, string | number | boolean | undefined | ((event: Event) => void)>;

/** The description of an element. */
interface Tag {
  name: string;
  attributes: Attributes;
  children: (Tag | string)[];
}

type Content = Tag | string | null | undefined | false | Content[];
