/** `althing saga`: inspects and manages saga runs. Applications execute them; see `docs/guide/sagas.md`. */
import { hasCode } from "../../base/errors.ts";
import type { ApprovalDecision, Run } from "../../saga/engine/run-handle.ts";
import type { SagaEngine } from "../../saga/engine/saga-engine.ts";
import { LATEST_VERSION, type RunView } from "../../saga/journal.ts";
import { hasEnded } from "../../saga/journals/journal-rules.ts";
import { encodePayload, plainPayload } from "../../saga/payload.ts";
import { plainOf, waitsText } from "../../saga/run-json.ts";
import { nameOfPath, type TimelineRow, timelineOf } from "../../saga/timeline.ts";
import { mayWait, parkedStackOf, type RunWait, waitsOf } from "../../saga/waits.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { withSagas } from "../sagas/connection.ts";
import { jsonOrText, matchingRuns, type RunFilter, selectRuns } from "../sagas/select-runs.ts";
import { plural, showTime } from "../show.ts";
import { right, shrink } from "../table.ts";

interface SagaListOptions extends ClientOptions, RunFilter {
  readonly limit: number;
}

/** The number of journals that are read concurrently. */
const CONCURRENT_READS = 10;

const runColumns = ["RUN", "SAGA", "STATUS", "STARTED (UTC)", shrink("NOTE")];

const stepColumns = ["STEP", "BEGAN (UTC)", right("TOOK"), "STATE", "COMPENSATION", shrink("NOTE")];

export async function list(context: CommandContext, options: SagaListOptions): Promise<void> {
  const { output } = context;
  await withSagas(context, options, async (engine) => {
    const runs: RunView[] = [];
    for await (const run of matchingRuns(engine, options)) if (runs.push(run) === options.limit) break;
    const awaited: Awaited<ReturnType<typeof awaitedIfRunning>>[] = [];
    for (let at = 0; at < runs.length; at += CONCURRENT_READS) {
      const page = runs.slice(at, at + CONCURRENT_READS);
      awaited.push(...(await Promise.all(page.map((run) => awaitedIfRunning(engine, run)))));
    }
    for (const [index, run] of runs.entries()) output.record({ ...recordOf(run), ...awaited[index] });
    output.table(
      runColumns,
      runs.map((run, index) => [
        run.id,
        run.version === 1 || run.version === LATEST_VERSION ? run.saga : `${run.saga} v${run.version}`,
        run.status,
        showTime(run.createdMs),
        noteOf(run, awaited[index]?.waits ?? []),
      ]),
    );
  });
}

async function awaitedIfRunning(engine: SagaEngine, view: RunView) {
  const entries = mayWait(view) ? await engine.run(view.id).entries() : [];
  return { waitsFor: signalsOf(timelineOf(entries)), waits: waitsOf(view, entries) };
}

/** The names of the signals and approvals that the run is waiting for. */
const signalsOf = (rows: readonly TimelineRow[]): readonly string[] =>
  rows.filter(({ type, state }) => type === "signal" && state === "open").map(({ path }) => nameOfPath(path));

const countedNames = (names: readonly string[]): string =>
  Array.from(Map.groupBy(names, String), ([name, { length }]) => (length === 1 ? name : `${name} (${length})`)).join(
    ", ",
  );

/** Prints the run as a timeline of completed, waiting and compensating steps. */
export async function show(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const { output } = context;
  await withSagas(context, options, async (engine, journal) => {
    const run = engine.run(id);
    const view = await run.status();
    const entries = await run.entries();
    const [rows, waits, stack] = [timelineOf(entries), waitsOf(view, entries), parkedStackOf(view, entries)];
    const state = plainPayload(encodePayload(await run.state()));
    const pendingSignals = hasEnded(view.status) ? [] : await journal.pendingSignals(id);
    output.record({ ...recordOf(view), state, waits, pendingSignals, stack, steps: rows });
    const note = noteOf(view, waits);
    const version = view.version === LATEST_VERSION ? "" : `, version ${view.version}`;
    output.line(`${view.saga}${version}: ${view.status}${note === "" ? "" : `: ${note}`}`);
    if (pendingSignals.length > 0) output.line(`signals sent but not received: ${countedNames(pendingSignals)}`);
    if (view.startedBy !== undefined) output.line(`started by: ${view.startedBy}`);
    if (view.attributes !== undefined) output.line(`attributes: ${JSON.stringify(view.attributes)}`);
    if (state !== null) output.line(`state: ${JSON.stringify(state)}`);
    if (view.status === "completed")
      output.line(`result: ${view.data === undefined ? "none" : JSON.stringify(plainOf(view.data))}`);
    output.line();
    output.table(stepColumns, rows.map(cellsOf));
    for (const failed of [...rows, { path: view.id, stack }]) {
      if (failed.stack === undefined) continue;
      output.line();
      for (const line of `${failed.path}: ${failed.stack}`.split("\n")) output.line(line);
    }
  });
}

export async function watch(
  context: CommandContext,
  id: string,
  options: ClientOptions & { readonly after?: number },
): Promise<void> {
  const { output } = context;
  await withSagas(context, options, async (engine) => {
    const run = engine.run(id);
    for await (const update of run.stream({ after: options.after })) {
      const data = plainPayload(encodePayload(update.data));
      output.record({ ...update, data });
      output.line(`${update.id} ${update.type} ${JSON.stringify(data)}`);
    }
    output.note(`${id} is ${(await run.status()).status}`);
  });
}

export async function signal(
  context: CommandContext,
  id: string,
  name: string,
  data: string | undefined,
  options: ClientOptions & { readonly id?: string },
): Promise<void> {
  const value = jsonOrText(data);
  await change(context, id, options, { signal: name }, `signal ${name} sent to ${id}`, (engine) =>
    engine.run(id).signal(name, value, options.id === undefined ? {} : { id: options.id }),
  );
}

export async function cancel(
  context: CommandContext,
  id: string | undefined,
  reason: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  const text = "will be compensated, unless it has passed its pivot";
  await changeAll(context, id, options, { cancel: true }, text, (run) => run.cancel(reason));
}

export async function pause(
  context: CommandContext,
  id: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  const text = ({ status }: RunView): string =>
    status === "queued" ? "is queued, and will be paused when it starts" : "is paused";
  await changeAll(context, id, options, { paused: true }, text, (run) => run.pause());
}

export async function resume(
  context: CommandContext,
  id: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  let queued = 0;
  await changeAll(context, id, options, { resumed: true }, "is resumed", (run, { status }) => {
    if (status === "queued") queued++;
    return run.resume();
  });
  if (queued === 0) return;
  const skipped = `${plural(queued, "queued run")} ${queued === 1 ? "was" : "were"} skipped`;
  context.output.note(`${skipped}. An earlier pause takes effect when such a run starts, so resume it then`);
}

export async function retry(
  context: CommandContext,
  id: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  await changeAll(context, id, options, { retried: true }, "is being retried", (run) => run.retry());
}

export async function decide(
  isApproved: boolean,
  context: CommandContext,
  id: string,
  name: string,
  options: ClientOptions & ApprovalDecision,
): Promise<void> {
  const { request, by, note } = options;
  const response = {
    ...(request === undefined ? {} : { request }),
    ...(by === undefined ? {} : { by }),
    ...(note === undefined ? {} : { note }),
  };
  const word = isApproved ? "approved" : "rejected";
  await change(context, id, options, { [word]: name }, `${name} ${word} in ${id}`, async (engine) => {
    const run = engine.run(id);
    const awaited = signalsOf(await run.timeline());
    await (isApproved ? run.approve(name, response) : run.reject(name, response));
    if (awaited.includes(name)) return;
    const others = awaited.length === 0 ? "" : `; it waits for ${awaited.join(", ")}`;
    context.output.note(`${id} has not requested ${name} yet${others}`);
  });
}

export async function skip(
  context: CommandContext,
  first: string | undefined,
  second: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  const [id, step] = idAndText(first, second, options);
  if (step === undefined)
    throw new CliFailure("usage", "Cannot skip a step without its name: `saga show` prints the names");
  const text = `skips the compensation of ${step}`;
  await changeAll(context, id, options, { skipped: step }, text, async (run) => {
    // With `--all`, skips only where the compensation is failing. In the other runs it may still succeed.
    const isFailing = ({ path, undo }: TimelineRow): boolean => path === step && undo === "failing";
    if (id === undefined && !(await run.timeline()).some(isFailing)) return "skipped";
    return await run.skip(step);
  });
}

/** With `--all` there is no run id, so the arguments shift by one. */
const idAndText = (
  first: string | undefined,
  second: string | undefined,
  { all }: RunFilter,
): readonly [id: string | undefined, text: string | undefined] =>
  all === true && second === undefined ? [undefined, first] : [first, second];

/** Applies `work` to one run, or to all matching ones except those that end meanwhile or yield "skipped". */
async function changeAll(
  context: CommandContext,
  id: string | undefined,
  options: ClientOptions & RunFilter,
  record: Readonly<Record<string, unknown>>,
  text: string | ((view: RunView) => string),
  work: (run: Run, view: RunView) => Promise<unknown>,
): Promise<void> {
  const { output } = context;
  await withSagas(context, options, async (engine) => {
    let [count, stuck] = [0, 0];
    for await (const view of selectRuns(engine, id, options)) {
      try {
        if ((await work(engine.run(view.id), view)) === "skipped") continue;
      } catch (error) {
        if (id !== undefined || !hasCode(error, "CONFLICT")) throw error;
        if (view.status !== "parked" || (await engine.run(view.id).status()).status !== "parked") continue;
        output.failure(toFailure(error));
        stuck++;
        continue;
      }
      count++;
      output.record({ run: view.id, ...record });
      output.line(`${view.id} ${typeof text === "string" ? text : text(view)}`);
    }
    if (id === undefined) output.note(`${plural(count, "run")}`);
    if (stuck > 0)
      throw new CliFailure("conflict", `Cannot change ${plural(stuck, "parked run")}; the reasons are above`);
  });
}

async function change(
  context: CommandContext,
  run: string,
  options: ClientOptions,
  record: Readonly<Record<string, unknown>>,
  text: string,
  work: (engine: SagaEngine) => Promise<void>,
): Promise<void> {
  await withSagas(context, options, async (engine) => {
    await work(engine);
    context.output.record({ run, ...record });
    context.output.line(text);
  });
}

function recordOf(view: RunView): Readonly<Record<string, unknown>> {
  const { id: run, saga, version, status, createdMs, note = null, owner, input, data, startedBy } = view;
  const payloads = { input: plainOf(input), data: plainOf(data) };
  return { run, saga, version, status, createdMs, startedBy, note, owner, attributes: view.attributes, ...payloads };
}

function cellsOf({
  path,
  startedMs,
  endedMs,
  state,
  failures,
  undo,
  reason,
  untilMs,
  user,
}: TimelineRow): readonly string[] {
  const tries = failures === 0 ? "" : `, failed ${plural(failures, "time")}`;
  const until = untilMs === undefined ? "" : `until ${showTime(untilMs)}`;
  return [
    path,
    showTime(startedMs),
    endedMs === undefined ? "" : `${Math.max(0, endedMs - startedMs)} ms`,
    `${state}${tries}`,
    undo === "none" ? "" : undo,
    [until, reason ?? "", user === undefined ? "" : `sent by ${user}`].filter((text) => text !== "").join(": "),
  ];
}

const noteOf = ({ note = "" }: RunView, waits: readonly RunWait[]): string =>
  [note, waitsText(waits)].filter((text) => text !== "").join("; ");
