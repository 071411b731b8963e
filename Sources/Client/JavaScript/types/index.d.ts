// SPDX-License-Identifier: Apache-2.0

/** The major version of this interface. */
export const version: string;

/** Returns 32 random hexadecimal digits. Unlike `crypto.randomUUID`, it works without TLS. */
export function randomID(): string;

/**
 * The servers of one site, used as one. All durations that are numbers are milliseconds. An unknown
 * option throws a `TypeError`.
 */
export class Site {
  constructor(options?: SiteOptions);

  /** The URLs of the known servers, starting with the one in use. */
  readonly servers: string[];
  /**
   * Receives the result of a kept write, in the page that delivers it and in the one that made it.
   * A write can be reported again after a crash, or if two pages send it.
   */
  ondelivered: (write: PendingWrite, result: Written) => void;
  /** Receives a queued write that failed after its call had returned `{ kept: true }`. */
  onrefused: (write: RefusedWrite, error: Refused | OutcomeUnknown) => void;
  /** Receives the reason why the queue, a feed or a live result is waiting, once for each. */
  ontrouble: (error: Error) => void;
  /** Receives probable mistakes that the client or a server has noticed. */
  onwarning: (message: string) => void;

  /** Asks for the site's servers now. The client also does this by itself. */
  discover(): Promise<Servers>;
  /** Ends all requests, feeds and live results. Queued writes remain stored. */
  close(): void;

  /** Returns null for a missing key. An unknown namespace throws if `strict`, and else warns. */
  get<T = any>(namespace: string, key: string, options?: AtSite): Promise<Value<T> | null>;
  /** Returns the records of all pages, in the order of their keys. */
  list<T = any>(
    namespace: string, options?: ListOptions & { servers?: string[] }): Promise<Records<T>>;
  /** Like `list`, with one page in memory at a time. */
  records<T = any>(
    namespace: string, options?: ListOptions): AsyncIterableIterator<ListedRecord<T>>;
  query<T = any>(namespace: string, query?: Query): Promise<Page<T>>;
  /** Iterates over all pages of a query. */
  matches<T = any>(namespace: string, query?: Query): AsyncIterableIterator<Match<T>>;
  /** Runs URL filters, such as `{ cents: ['gte.100', 'lt.500'], order: 'cents.desc' }`. */
  find<T = any>(namespace: string, filters?: Record<string, Scalar | Scalar[]>): Promise<Page<T>>;
  sql(sql: string, params?: Scalar[], options?: SQLOptions & { seconds?: number }): Promise<Rows>;
  statement(name: string, values?: Record<string, Scalar>, options?: SQLOptions): Promise<Rows>;

  /** Calls back with all records under a prefix, at first and after each change. */
  live<T = any>(
    namespace: string, callback: (records: ListedRecord<T>[]) => void,
    options?: LiveOptions & { prefix?: string }): Live;
  /** Calls back with the first page of a query, at first and whenever it changes. */
  liveQuery<T = any>(
    namespace: string, query: Query, callback: (page: Page<T>) => void,
    options?: LiveOptions): Live;
  /** Follows the feed. After a failover, the changes since the last checkpoint can recur. */
  changes<T = any>(
    namespaces: string | string[], options?: FeedOptions): AsyncIterableIterator<FeedEvent<T>>;

  /**
   * Waits until this call holds the site's lease, runs `work`, and releases it. If it is lost
   * first, the term's signal aborts, and the call throws `LeaseLost` once `work` has ended.
   */
  lease<T>(name: string, work: (term: Term) => T | Promise<T>, options?: LeaseOptions): Promise<T>;
  /**
   * Handles each change of a namespace, one at a time, whenever this call holds the lease. It
   * returns when `signal` aborts or the client closes, and throws if a server refuses the service.
   */
  consume<T = any>(
    name: string, namespace: string, handler: Handler<T>, options?: ConsumeOptions): Promise<void>;

  /** Stores a binary value unchanged, and any other as JSON. */
  put(
    namespace: string, key: string, value: unknown,
    options?: PutOptions & Queueing): Promise<WriteResult>;
  patch(
    namespace: string, key: string, fields: object,
    options?: WriteOptions & Conditions & Queueing & { ttl?: string }): Promise<WriteResult>;
  delete(
    namespace: string, key: string,
    options?: WriteOptions & Conditions & Queueing): Promise<WriteResult>;
  increment(
    namespace: string, key: string, by: number,
    options?: WriteOptions & Conditions & Queueing & Rights): Promise<WriteResult>;
  /** Applies all writes or none. */
  batch(writes: BatchWrite[], options?: BatchOptions & Queueing): Promise<WriteResult>;

  /** Uploads up to 64 MiB. Files are never queued. */
  putFile(namespace: string, key: string, content: Binary, options?: PutOptions): Promise<Written>;
  getFile(namespace: string, key: string, options?: DownloadOptions): Promise<Download | null>;
  deleteFile(namespace: string, key: string, options?: WriteOptions & Conditions): Promise<Written>;
  /** Issues a narrower, short-lived token. This one needs the grant `_delegate:w`. */
  delegate(options?: DelegateOptions): Promise<Token>;
  /** Gets any path with the token and with failover. A refusal is a response, as in `fetch`. */
  fetch(path: string, options?: FetchOptions): Promise<Response>;

  /** Counts the queued writes. Until a server has identified a new token, those of others count. */
  waiting(): Promise<number>;
  /** Lists the queued writes in order. */
  pending(): Promise<PendingWrite[]>;
  /**
   * Removes a kept write unless it may have been applied, and returns whether it did. It waits for
   * an attempt in progress, and for up to 10 s until the `timeout` of the write's call has passed.
   */
  cancel(write: { id: string }): Promise<boolean>;
  /** Lists the waiting and refused writes of other identities, which this client does not send. */
  stranded(): Promise<(PendingWrite & Partial<RefusedWrite>)[]>;
  /** Resolves once every queued write is accepted or among `refused()`. */
  flush(): Promise<void>;
  refused(): Promise<RefusedWrite[]>;
  /**
   * Queues a refused or stranded write under this identity. It counts once, however often this is
   * called. If another identity has `sent` it, this throws `Refused` with `other_identity`.
   */
  requeue(write: RefusedWrite | PendingWrite): Promise<void>;
  /** Drops a refused or stranded write. */
  discard(write: RefusedWrite | PendingWrite): Promise<void>;
}

/** A queue in a folder, of 64 MiB by default. Only Node has this function. */
export function fileQueue(folder: string, options?: { maxBytes?: number }): QueueStorage;

/**
 * The request has no effect, and may succeed later. Test for this class first: it matches every
 * error whose `outcome` is 'unavailable', which also has one of the other classes.
 */
export class Unavailable extends Error {
  outcome: 'unavailable';
}

/** A server refused the request, which has no effect. */
export class Refused extends Error {
  constructor(problem: Problem, status: number);
  outcome: 'refused' | 'unavailable';
  /** This is null if the response came from a proxy. */
  code: string | null;
  status: number;
  problem: Problem;
}

/** No server could serve the request, which has no effect. */
export class Unreachable extends Error {
  outcome: 'unavailable';
}

/** The write may have taken effect, or may still, unless the error is also `Unavailable`. */
export class OutcomeUnknown extends Error {
  outcome: 'unknown' | 'unavailable';
  code: string;
  idempotencyKey: string;
  /** Repeats the write with the same key. */
  retry: () => Promise<Written>;
}

/** The write was neither queued nor sent. */
export class QueueFull extends Error {
  outcome: 'unavailable';
}

/** The lease has expired, or another instance holds it. */
export class LeaseLost extends Error {}

export interface SiteOptions {
  /** A function is called at first use and after a 401. Its tokens must have the same name. */
  token?: string | null | (() => string | Promise<string>);
  /** Where discovery starts. In a browser, the default is the page's origin. */
  servers?: string[];
  /** How long a server may show no sign of life. The default is 2,000. */
  patience?: number;
  /** How long an unqueued write is retried. The default is 10,000. */
  timeout?: number;
  /** The default is true (IndexedDB) in a browser, and false in Node. */
  queue?: boolean | QueueStorage;
  /** Selects a separate queue in IndexedDB, whose unsent writes go out with any token. */
  name?: string;
  /** The limit on waiting and refused writes. The default is 10,000. */
  queueLimit?: number;
  /** Whether `get` throws for an unknown namespace. The default is true only in Node. */
  strict?: boolean;
}

export type Scalar = string | number | bigint | boolean | null;
export type Binary = Blob | ArrayBuffer | ArrayBufferView;

export interface AtSite {
  /** At a central server, the site whose records are meant. */
  site?: string;
}

export interface ListOptions extends AtSite {
  prefix?: string;
  /** The key after which the list starts. */
  after?: string;
  values?: boolean;
}

export interface FeedOptions extends AtSite {
  prefix?: string;
  values?: boolean;
  /** A checkpoint, a `cursor` or 'now'. By default, the current records come first. */
  since?: string;
  signal?: AbortSignal;
}

export interface LiveOptions {
  /** Receives the reason why the result is out of date. The next callback marks the recovery. */
  onerror?: (error: Error) => void;
}

export interface Live {
  stop(): void;
}

export interface LeaseOptions {
  /** Holds the lease only while the server in use reaches most of the site's servers. */
  majority?: boolean;
  /** Stops the wait, and aborts the term's signal. */
  signal?: AbortSignal;
}

/** One period in which an instance holds a lease. */
export interface Term {
  /** The fencing number, which grows with every change of holder. */
  fence: number;
  /** Aborts when the lease is lost or the call is stopped. */
  signal: AbortSignal;
}

export interface ConsumeOptions extends LeaseOptions {
  prefix?: string;
  /** Receives each failure of the handler or of its writes. The default is `onwarning`. */
  onerror?: (error: Error, event: ConsumedEvent) => void;
}

export interface ConsumedEvent<T = any> extends ListedRecord<T>, Term {
  /** Identifies the event on every server. */
  id: string;
  /** Whether a handler may have been given this event before. */
  repeat: boolean;
}

/** The writes that a handler returns are one batch, which counts once and is never queued. */
export type Handler<T = any> =
  (event: ConsumedEvent<T>) => BatchWrite[] | undefined | Promise<BatchWrite[] | void> | void;

export interface WriteOptions extends AtSite {
  ack?: 'local' | 'central' | 'delivered' | `site:${number}`;
  /** How long the server waits for `ack` or for rights, such as '2s'. */
  wait?: string;
  /** By default, the key is random. */
  idempotencyKey?: string;
  /** Whether the write may have been sent before. This is assumed if a key is given. */
  retry?: boolean;
  /** Marks the write in the feed. An increment takes no mark. */
  origin?: string;
  timeout?: number;
}

export interface Conditions {
  /**
   * The ETag that the record must have at the server that takes the write. If the option is
   * present without a value, the call throws, unless `ifAbsent` is true.
   */
  ifMatch?: string;
  ifAbsent?: boolean;
}

export interface PutOptions extends WriteOptions, Conditions {
  contentType?: string;
  /** The record's lifetime, such as '90s'. */
  ttl?: string;
  /** The series from which the write gets a receipt number. */
  series?: string;
}

export interface BatchOptions extends WriteOptions {
  /** Lets the server skip the puts that would not change their register. */
  skipUnchanged?: boolean;
}

export interface Rights {
  floor?: 0;
  /** At a central server, who may sell what the increment adds. An increment of 0 moves rights. */
  holder?: 'central' | 'site';
  /** How many rights an increment of 0 moves. The default is all. */
  rights?: number;
}

export interface Queueing {
  /** False bypasses the queue. */
  queue?: boolean;
}

export type BatchWrite = {
  namespace: string; key: string;
  ifMatch?: string; ifAbsent?: boolean; if_match?: string; if_absent?: boolean;
} & (
  | { op: 'put'; contentType?: string; content_type?: string; ttl?: string; series?: string } &
    ({ value: unknown } | { text: string } | { base64: string })
  | { op: 'patch'; value: object; ttl?: string }
  | { op: 'increment'; by: number } & Rights
  | { op: 'delete' });

export interface ReceiptNumber {
  series: string;
  number: number;
}

/** Why a result may not be what was meant. Each member is absent if there is nothing to say. */
export interface Caveats {
  warnings?: { code: string; message: string }[];
  /** The sites whose latest records may be missing. */
  stale?: {
    total: number; sites: { site: string; state: string; seconds?: number; unsent?: number }[];
  };
  /** The ranges of sites that a sharded centre has left out. */
  missing?: { range: string; reason: string; partition?: string }[];
}

/** A response to a write. `etags`, `values` and `numbers` have one element for each write. */
export interface Written extends Caveats {
  kept?: undefined;
  /** The requested level. */
  ack: string;
  /** This is false if `wait` ran out first. The write has taken effect all the same. */
  reached: boolean;
  /** Whether an earlier request with the same idempotency key had taken effect. */
  replayed?: boolean;
  etags: string[];
  /** What a batch with `skipUnchanged` did. */
  writes?: { new: number; changed: number; unchanged: number };
  durable_on: string[];
  values?: (number | null)[];
  numbers?: (ReceiptNumber | null)[];
  [member: string]: unknown;
}

export type WriteResult = Written | { kept: true; id: string };

export interface Problem {
  code?: string;
  detail?: string;
  /** The index and the key of the write that failed in a batch. */
  write?: number;
  key?: string;
}

export interface Metadata extends Caveats {
  etag: string;
  siblings: number;
  content_type?: string;
  author?: string;
  /** The name of the token that wrote the record, where it is known. */
  writer?: string;
  expires?: string;
  numbers?: ReceiptNumber[];
}

export interface Value<T = any> extends Metadata {
  value: T;
  bytes: Uint8Array;
}

/** `changes` takes `cursor` as `since`, to continue where the list was read. A failover unsets it. */
export type Records<T = any> = ListedRecord<T>[] & Caveats & { cursor?: string };

export interface ListedRecord<T = any> extends Value<T> {
  scope: string;
  key: string;
  sequence?: number;
  written_ms?: number;
  /** Whether another entry of the log has the same key. */
  twin?: boolean;
  /** Only events of the feed have these. */
  id?: string;
  deleted?: boolean;
  removal?: string;
  origin?: string;
  cursor?: string;
}

export type FeedEvent<T = any> = ListedRecord<T> | { checkpoint: string };

export interface Query extends AtSite {
  selector?: object;
  text?: string;
  sort?: (string | Record<string, 'asc' | 'desc'>)[];
  fields?: string[];
  limit?: number;
  page?: string;
  facets?: string[];
  total?: boolean;
  values?: boolean;
  /** Lets the server read the records if no index covers the query. */
  scan?: boolean;
  join?: { namespace: string; key: string; selector?: object };
}

export interface Match<T = any> {
  key: string;
  value: T;
  etag: string;
  writer?: string;
  joined?: Match[];
  [member: string]: unknown;
}

/** Iterating over a page also reads the later pages. */
export interface Page<T = any> extends AsyncIterable<Match<T>>, Caveats {
  records: Match<T>[];
  total?: number;
  facets?: { field: string; counts: { value: Scalar; count: number }[] }[];
  /** The token of the next page. */
  page?: string;
  next(): Promise<Page<T> | null>;
}

export interface SQLOptions {
  /** Accepts a result that the server has truncated, which then has `cut`. */
  partial?: boolean;
  partition?: string;
}

export interface Rows extends Caveats {
  columns: string[];
  rows: Scalar[][];
  cut?: boolean;
}

export interface DownloadOptions extends AtSite {
  start?: number;
  /** The offset after the last byte, as in `Blob.slice`. */
  end?: number;
  signal?: AbortSignal;
}

export interface Download extends Metadata {
  /** The size of the whole file. */
  size: number;
  type: string;
  /** The stream holds a connection until it is read or cancelled. */
  body: ReadableStream<Uint8Array>;
  blob(): Promise<Blob>;
}

export interface DelegateOptions {
  /** By default, the name is random. It replaces `{name}` in the grants. */
  name?: string;
  /** Grants such as 'orders:a:guests/{name}/'. The default is those of the delegating token. */
  allow?: string[];
  /** The token's lifetime, such as '2h'. */
  ttl?: string;
  maxBytes?: number;
  rate?: number;
  /** A guest's earlier token, which may have expired. The new one gets the same name. */
  previous?: string;
}

export interface Token extends Caveats {
  name: string;
  secret: string;
  allow: string[];
  expires_ms: number;
  max_bytes: number;
  rate: number;
}

export interface FetchOptions {
  headers?: Headers | Record<string, string>;
  signal?: AbortSignal;
}

export interface Servers {
  site: string;
  servers: { urls: string[]; [member: string]: unknown }[];
  /** Whether the responding server has finished its first fill. */
  filled?: boolean;
}

/** A write in the queue. Earlier releases stored it without the optional members. */
export interface StoredWrite {
  /** The idempotency key. */
  name: string;
  method: string;
  path: string;
  type: string;
  match: string | null;
  body: string | Blob | null;
  ifAbsent?: boolean;
  origin?: string;
  skipUnchanged?: boolean;
  delay?: number;
  id?: string;
  isAgain?: boolean;
  /** The name of the refused write that this one repeats. */
  replaces?: string;
  /** Whether more than one page or process may have sent it. */
  isShared?: boolean;
  /** A write without an owner belongs to whoever opens the queue. */
  owner?: Owner;
  /** The client that made the write, and the time until which its call waits. */
  author?: string;
  awaitedUntil?: number;
  /** The last client to send the write, or null if no attempt can have been applied. */
  sender?: string | null;
}

export interface Owner {
  /** A short hash of the token. */
  fingerprint: string;
  identity?: string;
}

export interface PendingWrite extends StoredWrite {
  id: string;
  writes: BatchWrite[];
  /** Whether a server may have applied it. */
  sent: boolean;
}

export interface RefusedWrite extends StoredWrite {
  code: string;
  detail: string;
  problem?: Problem;
  writes?: BatchWrite[];
  /** Whether a server that does not respond may have applied the write all the same. */
  isOutcomeUnknown?: boolean;
}

export interface QueueStorage {
  waiting: Table;
  refused: Table;
}

export type TableKey = string | number;

/** Returns the new row, the same one to leave it, or null to delete it. */
export type RowChange = (row: StoredWrite) => StoredWrite | null;

/** Rows in durable storage. A change is on disk when its promise resolves. */
export interface Table {
  /** The keys of waiting writes are in the order in which they were added. */
  keys(): Promise<TableKey[]>;
  get(key: TableKey): Promise<any>;
  add(row: object): Promise<TableKey>;
  /** Does nothing if the row is gone. */
  replace(key: TableKey, row: object): Promise<void>;
  /**
   * Changes a row atomically, and returns what `change` did, or undefined if the row is gone.
   * Without this, `cancel` is safe only while one client uses the table.
   */
  update?(key: TableKey, change: RowChange): Promise<StoredWrite | null | undefined>;
  delete(key: TableKey): Promise<void>;
  isVolatile?(key: TableKey): boolean;
}
