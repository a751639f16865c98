/**
 * The rows of `althing.runs` and `althing.steps`, for one statement.
 *
 * saga-views/bounded. A page has at most `PAGE_RUNS` runs without long payloads, or one run with them, or the steps of
 *     one run. Nothing is retained from earlier pages.
 */
import { BoundedMap } from "../base/bounded-map.ts";
import { BytesError } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import { type KeyRange, prefixRange, successor } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, tupleRange } from "../keyspace/tuple.ts";
import { isFree, withEffectiveStatus } from "../saga/engine/unserved.ts";
import { decodeEntries, type JsonValue } from "../saga/entry.ts";
import { LATEST_VERSION, type RunView, type Served } from "../saga/journal.ts";
import { getText, key, OUT_OF_LINE, type RowReader, type RowScanner } from "../saga/journals/journal-rows.ts";
import { readNewestEntries } from "../saga/journals/run-histories.ts";
import { readRuns } from "../saga/journals/run-rows.ts";
import { namespaceOf, SAGA_SPACE, spaceOf } from "../saga/namespace.ts";
import { failureJson, plainJson } from "../saga/run-json.ts";
import { isId } from "../saga/stored-data.ts";
import { type TimelineRow, timelineOf } from "../saga/timeline.ts";
import type { RunViews, ViewRequest, ViewRow } from "../sql/contract/sql-sagas.ts";
import type { StatementReads } from "../sql/storage/statement-reads.ts";
import type { PermittedRuns } from "./saga-access.ts";
import { rowReader, rowScanner } from "./sql-journal-rows.ts";

const PAGE_RUNS = 100;
/** Of a longer history, only the newest steps are shown. */
const HISTORY_LIMITS = { rows: 10_000, chars: 8_000_000 };
/** The rows of all namespaces: without its terminator, the string is a prefix of all their names. */
const ALL_SPACES: KeyRange = prefixRange(encodeTuple([SAGA_SPACE]).slice(0, -1));

type Reads = Pick<StatementReads, "get" | "scan">;
type Permissions = readonly [PermittedRuns, ...PermittedRuns[]];

interface RunPage {
  readonly namespace: string;
  readonly rows: RowReader & RowScanner;
  readonly runs: readonly RunView[];
}

export class SqlRunViews implements RunViews {
  readonly #reads: Reads;
  readonly #permitted: (namespace: string) => Permissions;
  readonly #warn: (message: string) => void;
  readonly #namespaces = new BoundedMap<Promise<Permissions>>(CACHED_MAX);
  readonly #deployed = new BoundedMap<Promise<readonly Served[]>>(CACHED_MAX);
  #names: Promise<readonly string[]> | undefined;

  constructor(reads: Reads, permitted: (namespace: string) => Permissions, warn: (message: string) => void) {
    this.#reads = reads;
    this.#permitted = permitted;
    this.#warn = warn;
  }

  async *runs(request: ViewRequest): AsyncGenerator<readonly ViewRow[]> {
    const { columns } = request;
    for await (const { namespace, rows, runs } of this.#pages(request)) {
      const showsStatus = (columns.has("status") || columns.has("note")) && runs.some(isFree);
      const journal = { deployed: () => this.#deployedIn(namespace) };
      let page: ViewRow[] = [];
      for (const run of showsStatus ? await withEffectiveStatus(journal, runs) : runs) {
        const outcome = run.status === "completed" ? "result" : run.status === "aborted" ? "error" : "";
        const whole = (part: string, text: JsonValue): JsonValue | Promise<JsonValue> =>
          text === OUT_OF_LINE ? getText(rows, key("history", run.id, part, 0)) : text;
        const input = columns.has("input") ? jsonOf(await whole("input", run.input)) : undefined;
        const data = columns.has(outcome) ? await whole("data", run.data) : undefined;
        const json = outcome === "error" && data !== undefined ? JSON.stringify(failureJson(data)) : jsonOf(data);
        page.push({ ...runRow(namespace, run), input, [outcome]: json });
        if (run.input !== OUT_OF_LINE && run.data !== OUT_OF_LINE) continue;
        yield page; // saga-views/bounded
        page = [];
      }
      yield page;
    }
  }

  async *steps(request: ViewRequest): AsyncGenerator<readonly ViewRow[]> {
    for await (const { namespace, rows, runs } of this.#pages(request)) {
      yield []; // lets a scan of unreadable runs be cancelled
      for (const { id } of runs) yield (await this.#timeline(rows, id)).map((it, i) => stepRow(namespace, id, it, i));
    }
  }

  async #timeline(rows: RunPage["rows"], run: string): Promise<readonly TimelineRow[]> {
    const { entries, isTruncated } = await readNewestEntries(rows, run, HISTORY_LIMITS);
    if (isTruncated) this.#warn(`the history of the run ${run} is too long; only its newest steps are shown`);
    try {
      return timelineOf(entries.flatMap(decodeEntries));
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error;
      this.#warn(`the history of the run ${run} is corrupt; its steps are not shown`);
      return [];
    }
  }

  async *#pages({ namespace: wanted, run }: ViewRequest): AsyncGenerator<RunPage> {
    if (run !== undefined && !isId(run)) return;
    const names = wanted === undefined ? await (this.#names ??= this.#findNamespaces()) : [wanted];
    for (const namespace of names.filter((name) => namespaceOf(spaceOf(name)) === name)) {
      const permitted = await this.#permissionsIn(namespace);
      const rows = {
        ...rowReader(namespace, (keys) => this.#reads.get(keys)),
        ...rowScanner(namespace, (range, isReversed, limit) =>
          this.#reads.scan(range, { isReversed, limit, firstRows: PAGE_RUNS }),
        ),
      };
      for await (const ids of run === undefined ? this.#ids(namespace) : [[run]]) {
        const found = (await readRuns(rows, ids)).flatMap((one) => (one ? { ...one.header, ...one.state } : []));
        // saga-access/by-name
        yield { namespace, rows, runs: found.filter((one) => permitted.every((runs) => runs.isReadable(one))) };
      }
    }
  }

  /** saga-views/bounded: each page is a scan of its own, because the pages of one scan grow. */
  async *#ids(namespace: string): AsyncGenerator<readonly string[]> {
    const { from: first, to } = tupleRange([spaceOf(namespace), "run"]);
    for (let from = first, isFull = true; isFull;) {
      const keys: Uint8Array[] = [];
      for await (const page of this.#reads.scan({ from, to }, { limit: PAGE_RUNS })) keys.push(...page.map(([k]) => k));
      yield keys.map(partsOf).flatMap((parts) => (parts.length === 3 && isId(parts[2]) ? [parts[2]] : []));
      isFull = keys.length === PAGE_RUNS;
      from = successor(keys.at(-1) ?? from);
    }
  }

  /** Reads the first row of each namespace. */
  async #findNamespaces(): Promise<readonly string[]> {
    const names: string[] = [];
    for (let from: Uint8Array | undefined = ALL_SPACES.from; from !== undefined;) {
      let first: Uint8Array | undefined;
      for await (const page of this.#reads.scan({ from, to: ALL_SPACES.to }, { limit: 1 })) first ??= page[0]?.[0];
      if (first === undefined) break;
      const [space] = partsOf(first);
      const name = typeof space === "string" ? namespaceOf(space) : undefined;
      if (name !== undefined) names.push(name);
      from = typeof space === "string" ? tupleRange([space]).to : successor(first);
    }
    return names;
  }

  #permissionsIn(namespace: string): Promise<Permissions> {
    const load = async (): Promise<Permissions> => {
      const permitted = this.#permitted(namespace);
      for (const runs of permitted) await runs.catchUp();
      return permitted;
    };
    return cached(this.#namespaces, namespace, load);
  }

  #deployedIn(namespace: string): Promise<readonly Served[]> {
    return cached(this.#deployed, namespace, async () => await (await this.#permissionsIn(namespace))[0].deployed());
  }
}

/** A join may look up any number of names. */
const CACHED_MAX = 1_000;

const cached = <T>(cache: BoundedMap<T>, name: string, load: () => T): T => cache.get(name) ?? cache.put(name, load());

function partsOf(row: Uint8Array): readonly unknown[] {
  try {
    return decodeTuple(row);
  } catch (error) {
    if (error instanceof BytesError) return [];
    throw error;
  }
}

const runRow = (namespace: string, run: RunView): ViewRow => ({
  namespace,
  id: run.id,
  saga: run.saga,
  version: run.version === LATEST_VERSION ? undefined : run.version,
  status: run.status,
  note: run.note,
  attributes: JSON.stringify(run.attributes ?? {}),
  queue: run.queue,
  key: run.key,
  priority: run.priority,
  created_at: run.createdMs,
  start_at: run.startMs,
  started_by: run.startedBy,
});

const stepRow = (namespace: string, run: string, step: TimelineRow, index: number): ViewRow => ({
  namespace,
  run,
  position: index + 1,
  path: step.path,
  type: step.type,
  state: step.state,
  failures: step.failures,
  reason: step.reason,
  compensation: step.undo,
  started_at: step.startedMs,
  ended_at: step.endedMs,
  due_at: step.untilMs,
});

const jsonOf = (payload: JsonValue): JsonValue => (payload === undefined ? undefined : plainJson(payload));
