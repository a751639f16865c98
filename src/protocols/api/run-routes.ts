/**
 * Sagas for `curl` and for programs in any language: start, signal, query, await and follow a run, in plain JSON.
 * Leaves  permissions to `saga-access.ts`, and the calls of the TypeScript client to `saga-routes.ts`.
 *
 * run-routes/bounded-waiters. A node serves a limited number of waiting requests, and one user a part of them.
 * run-routes/checked-while-waiting. Each read of a waiting request checks the permission again.
 */
import * as v from "valibot";
import { backoffMs } from "../../base/backoff.ts";
import { hexOf } from "../../base/bytes.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { admissionOf } from "../../saga/admission/start-options.ts";
import { Run } from "../../saga/engine/run-handle.ts";
import { isTransient, RUN_POLL_BACKOFF, updatePages } from "../../saga/engine/run-stream.ts";
import { decodeEntries } from "../../saga/entry.ts";
import { LATEST_VERSION, type RunHeader } from "../../saga/journal.ts";
import { hasEnded, unknownRunError } from "../../saga/journals/journal-rules.ts";
import { EncodedJson } from "../../saga/payload-slices.ts";
import { increasingClock, newRunId } from "../../saga/run-ids.ts";
import { plainJson, plainOf, runJson } from "../../saga/run-json.ts";
import { checkName, VERSION_MAX } from "../../saga/saga.ts";
import { isId } from "../../saga/stored-data.ts";
import { isTraceparent } from "../../saga/tracing.ts";
import { mayWait, waitsOf } from "../../saga/waits.ts";
import { payloadOf } from "../../services/received-payloads.ts";
import { RunWaiters } from "../../services/run-waiters.ts";
import type { PermittedRuns, SagaAccess } from "../../services/saga-access.ts";
import { EventStream, type ServerEvent } from "./event-stream.ts";
import { fields, integer, integerText, parseRequest, text } from "./fields.ts";
import type { ApiCall, ApiRoute } from "./route.ts";
import { runQueryOf } from "./run-query.ts";

type RunPorts = Pick<Ports, "clock" | "random">;

const WAIT_MS = 30_000;
/** A node that is cut off or removed closes an event stream after this time. */
const UNAVAILABLE_MS = 10_000;
const WAIT_MS_MAX = 300_000;
/** The id of the last event of a stream. */
const END = "end";

const namespace = v.exactOptional(text);
const json = v.exactOptional(v.unknown());
const number = v.exactOptional(v.number("must be a number"));
/** A time in seconds would be in 1970, and start the run at once. */
const startAt = v.exactOptional(
  v.pipe(v.number("must be a number"), v.minValue(1e11, "must be in milliseconds since 1970")),
);
const startFields = fields({
  ...{ namespace, saga: text, input: json, id: v.exactOptional(text) },
  version: v.exactOptional(integer(1, VERSION_MAX)),
  ...{ queue: v.exactOptional(text), key: v.exactOptional(text), priority: number, delayMs: number, startAt },
});
const signalFields = fields({ namespace, name: text, data: json, id: v.exactOptional(text) });
const cancelFields = fields({ namespace, reason: v.exactOptional(text) });
const readFields = fields({ namespace });
const waitFields = fields({
  namespace,
  timeoutMs: v.exactOptional(v.pipe(integerText(0), v.maxValue(WAIT_MS_MAX, `must be at most ${WAIT_MS_MAX}`))),
});
const eventsFields = fields({ namespace, after: v.exactOptional(integerText(0)) });

/** Returns a function that creates the handle of a run on a node. Such a handle cannot wait for the result. */
export function runHandles({ clock, random }: RunPorts): (journal: PermittedRuns, id: string) => Run {
  const sentMs = increasingClock(clock);
  return (journal, id) =>
    new Run(id, {
      ...{ journal, clock, currentRun: () => undefined, changed: () => undefined },
      ended: () => Promise.reject(new Error("a node does not wait through a handle")),
      newId: () => hexOf(random.bytes(12)),
      sentMs,
    });
}

export class RunRoutes {
  readonly #sagas: SagaAccess;
  readonly #ports: RunPorts;
  readonly #handle: ReturnType<typeof runHandles>;
  readonly #waiters: RunWaiters;

  constructor(sagas: SagaAccess, ports: RunPorts, waiters: RunWaiters = new RunWaiters()) {
    this.#sagas = sagas;
    this.#waiters = waiters;
    this.#ports = ports;
    this.#handle = runHandles(ports);
  }

  routes(): readonly ApiRoute[] {
    const get = { method: "GET", rule: "handler" } as const;
    const post = { method: "POST", rule: "handler" } as const;
    const withPayload = { ...post, carriesData: true, hasBigints: true };
    return [
      { ...withPayload, path: "saga-runs", handle: (call) => this.#start(call) },
      { ...withPayload, path: "saga-runs/{}/signal", handle: (call) => this.#signal(call) },
      { ...post, path: "saga-runs/{}/cancel", handle: (call) => this.#cancel(call) },
      { ...get, path: "saga-runs", handle: (call) => this.#list(call) },
      { ...get, path: "saga-runs/{}", handle: (call) => this.#read(call) },
      { ...get, path: "saga-runs/{}/result", isLongPoll: true, handle: (call) => this.#result(call) },
      { ...get, path: "saga-runs/{}/events", isLongPoll: true, handle: (call) => Promise.resolve(this.#events(call)) },
    ];
  }

  async #start({ principal, input, request }: ApiCall): Promise<object> {
    const { clock, random } = this.#ports;
    const given = parseRequest(startFields, input, "start a run");
    const createdMs = clock.wallMs();
    const { saga, id = newRunId(random, createdMs), version = LATEST_VERSION } = given;
    checkName("start a run", id, "its id");
    checkName("start a run", saga, "the name of its saga");
    const { traceparent } = request.headers;
    const header: RunHeader = {
      ...{ id, saga, version, createdMs, seed: hexOf(random.bytes(12)), isUnchecked: true },
      input: await payloadOf("start a run", "input", given.input),
      ...admissionOf(given, createdMs),
      ...(isTraceparent(traceparent) && { traceparent }), // Trace Context, section 3.2.2: an invalid one is ignored
    };
    return { id, isNew: await this.#sagas.runsOf(principal, given.namespace).startOnce(header) };
  }

  async #signal(call: ApiCall): Promise<object> {
    const { namespace, name, data, ...options } = parseRequest(signalFields, call.input, "send a signal");
    const encoded = new EncodedJson(data, await payloadOf("send a signal", "data", data));
    const run = this.#handle(this.#sagas.runsOf(call.principal, namespace), runIdOf(call));
    await run.signal(name, encoded, options);
    return {};
  }

  async #cancel(call: ApiCall): Promise<object> {
    const { namespace, reason } = parseRequest(cancelFields, call.input, "cancel the run");
    await this.#handle(this.#sagas.runsOf(call.principal, namespace), runIdOf(call)).cancel(reason);
    return {};
  }

  async #list({ principal, input }: ApiCall): Promise<object> {
    const query = runQueryOf(input);
    const { runs, next } = await this.#sagas.runsOf(principal, query.namespace).matching(query);
    return { runs: runs.map(runJson), next };
  }

  async #read(call: ApiCall): Promise<object> {
    const { namespace } = parseRequest(readFields, call.input, "read the run");
    return await this.#described(this.#sagas.runsOf(call.principal, namespace), runIdOf(call));
  }

  /** The state is read last, so that an ended run has its final one. */
  async #described(runs: PermittedRuns, id: string): Promise<object> {
    const view = await this.#handle(runs, id).status();
    const { entries = [] } = mayWait(view) ? await runs.newestEntries(id) : {};
    const waits = waitsOf(view, entries.flatMap(decodeEntries));
    const [state] = await runs.updates(id, "state");
    return {
      ...runJson(view),
      ...(waits.length > 0 && { waits }),
      ...(state && { state: plainOf(state.data), stateId: state.id }),
    };
  }

  async #result(call: ApiCall): Promise<object> {
    const { namespace, timeoutMs = WAIT_MS } = parseRequest(waitFields, call.input, "wait for the run");
    const runs = this.#sagas.runsOf(call.principal, namespace);
    const id = runIdOf(call);
    const leave = this.#waiters.enter(call.principal);
    await this.#wait(runs, id, timeoutMs, call.signal).finally(leave);
    return await this.#described(runs, id);
  }

  async #wait(runs: PermittedRuns, id: string, timeoutMs: number, signal: AbortSignal): Promise<void> {
    const { clock } = this.#ports;
    const untilMs = clock.monotonicMs() + timeoutMs;
    for (let polls = 1; clock.monotonicMs() < untilMs && !signal.aborted; polls++) {
      try {
        const [view] = await runs.views([id], true); // run-routes/checked-while-waiting
        if (view === undefined || hasEnded(view.status) || view.status === "parked") break;
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
      const leftMs = Math.max(0, untilMs - clock.monotonicMs());
      await sleep(clock, Math.min(leftMs, backoffMs(RUN_POLL_BACKOFF, polls)), signal);
    }
  }

  #events(call: ApiCall): EventStream {
    const query = parseRequest(eventsFields, call.input, "follow the run");
    // A browser reconnects to the same URL, so the header takes precedence.
    const { "last-event-id": last = "" } = call.request.headers;
    if (last === END) return new EventStream();
    const { after } = last === "" ? query : parseRequest(eventsFields, { after: last }, "use the Last-Event-ID");
    return new EventStream(this.#follow(call, this.#sagas.runsOf(call.principal, query.namespace), after));
  }

  async *#follow(
    call: ApiCall,
    runs: PermittedRuns,
    after: number | undefined,
  ): AsyncGenerator<readonly ServerEvent[]> {
    const id = runIdOf(call);
    const leave = this.#waiters.enter(call.principal);
    try {
      const source = { journal: runs, clock: this.#ports.clock, unavailableMs: UNAVAILABLE_MS };
      // run-routes/checked-while-waiting
      for await (const page of updatePages(source, id, after, call.signal)) {
        yield page.map((update) => ({ id: update.id, type: update.type, json: plainJson(update.data) }));
      }
    } catch (error) {
      if (isTransient(error)) return; // without a last event, the client reconnects
      throw error;
    } finally {
      leave();
    }
    yield [{ id: END, type: END, json: JSON.stringify(await this.#described(runs, id)) }];
  }
}

/** Decodes the id in the path. That of a child run contains `%2F`. Fails with NOT_FOUND. */
function runIdOf({ names: [name = ""] }: ApiCall): string {
  try {
    const id = decodeURIComponent(name);
    if (isId(id)) return id;
  } catch {
    // no run has a malformed id
  }
  throw unknownRunError(name.slice(0, 200));
}
