// SPDX-License-Identifier: Apache-2.0
// The responses of the HTTP API, as far as the console reads them. /v1/openapi.json has the full schemas.

type Tone = "ok" | "warn" | "bad" | "busy" | "idle" | "unknown";

interface VNode {
  tag: string;
  props: { [name: string]: any };
  children: (VNode | string)[];
}
type Child = VNode | string | number | false | null | undefined | Child[];

/** A view starts its requests, and returns the function that draws it. */
type View = (page: import("./page.js").Page) => () => Child;

interface Polled<T> {
  data?: T;
  error?: import("./api.js").ApiError;
  refresh(): void;
}

interface Caller {
  kind: "admin" | "local" | "token";
  operator?: "view" | "act";
  token?: { name: string; allow: string[]; expires_ms?: number };
  mesh: string;
  site: string;
  node: string;
  role: "central" | "edge";
  shares_origin: boolean;
}

interface Issue {
  code: string;
  subject: string;
  message: string;
  advice?: string;
  parameters: { [name: string]: string | number | undefined };
}

interface Status {
  node: string;
  site: string;
  role: "central" | "edge";
  version: string;
  uptime_seconds: number;
  last_exit?: { detail: string };
  linked: number;
  gateway?: string;
  centre_reachable?: boolean;
  unsent?: number;
  unsent_seconds?: number;
  disk_bytes: number;
  disk_free_bytes: number;
  disk_free_unknown?: boolean;
  scopes: { scope: string; records: number; unsent?: number }[];
  issues?: Issue[];
  trouble: string[];
}

interface Peer {
  node: string;
  id: string;
  site: string;
  role: "central" | "edge";
  interface?: string;
  carrier?: string;
  carries?: string[];
  path: string;
  state: "self" | "alive" | "suspect" | "away" | "left" | "revoked";
  state_seconds?: number;
  rtt_seconds?: number;
  behind?: number;
  behind_seconds?: number;
  last_sync_seconds?: number;
  disk_free_bytes?: number;
  report_seconds?: number;
  version?: string;
  health?: { state: string; checks: { [check: string]: string | undefined }; issues: Issue[] };
}

interface Site {
  site: string;
  state: string;
  state_seconds?: number;
  servers: number;
  alive: number;
  versions: string[];
  unsent?: number;
  unsent_seconds?: number;
  behind?: number;
  trouble: { issue: Issue }[];
}

interface Sample {
  time_ms: number;
  lag_seconds?: number;
  written: number;
  received: number;
  disk_free_bytes?: number;
  disk_total_bytes?: number;
}

interface LogEvent {
  time_ms: number;
  level: string;
  code: string;
  message: string;
  fields: { [name: string]: string };
}

interface Connector {
  site: string;
  bridge: string;
  connector: string;
  direction: string;
  type: string;
  state: string;
  lag_events?: number;
  lag_seconds?: number;
  dead_letters?: number;
  error?: string | null;
  updated_ms: number;
  process?: string;
  secondary?: boolean;
  duplicate?: string;
  paused_by?: string;
  reload_error?: string;
  gaps: string[];
  warnings: string[];
  /** Whether a bridge of the site runs a connector of this name. */
  hasActive?: boolean;
}

interface Release {
  release: string;
  message: string;
  created_ms: number;
  files: number;
  bytes: number;
  audience: string;
  is_here: boolean;
  is_open: boolean;
  is_halted: boolean;
  rollback_of?: number;
  activate_at?: string;
  hold_seconds?: number;
  stages?: { sites: string; is_opened: boolean; servers?: number }[];
}

interface Progress {
  node: string;
  site: string;
  active?: string;
  target: string;
  phase: string;
  bytes_here: number;
  bytes_all: number;
  reason?: string;
  told_seconds?: number;
  stage?: number;
  state: string;
  intended?: string;
  version?: string;
  reachable?: boolean;
  issue?: Issue;
}

interface Channel {
  channel: string;
  own: Progress;
  servers: Progress[];
  releases: Release[];
}
interface Content {
  channels: Channel[];
  fresh_seconds?: number;
  local_time: string;
}

interface Namespace {
  name: string;
  audience?: string;
  writers?: string;
  merge?: string;
  current?: boolean;
}

/** A version of a record. Query results have only `key`, `etag` and the value. */
interface Version {
  key: string;
  etag: string;
  scope?: string;
  site?: string;
  content_type?: string;
  deleted?: boolean;
  text?: string;
  base64?: string;
  value?: unknown;
  author?: string;
  written_ms?: number;
  writer?: string;
  siblings?: number;
  removal?: string;
  field?: string;
  twin?: boolean;
  numbers?: { number: number; series: string }[];
  expires?: string;
}

interface SiteRights {
  servers: { server: string; reachable: boolean; released: boolean; stranded: number; holder?: string }[];
  heir?: string;
  catching_up?: string;
  complete: boolean;
}
