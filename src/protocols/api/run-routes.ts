/**
 * Sagas for `curl` and for programs in any language: start, signal, query, await and follow a run, in plain JSON.
 * Leaves  permissions to `saga-access.ts`, and the calls of the TypeScript client to `saga-routes.ts`.
 *
 * run-routes/bounded-waiters. A node serves a limited number of waiting requests, and one user a part of them.
 * run-routes/checked-while-waiting. Each read of a waiting request checks the permission again.
 */

import { parseRequest } from "../../api/fields.ts";
import type { ResponseOf } from "../../api/route.ts";
import { type DescribedRun, runRoutes } from "../../api/saga-runs.ts";
import { backoffMs } from "../../base/backoff.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { admissionOf } from "../../saga/admission/start-options.ts";
import { Run } from "../../saga/engine/run-handle.ts";
import { isTransient, RUN_POLL_BACKOFF, updatePages } from "../../saga/engine/run-stream.ts";
import { decodeEntries } from "../../saga/entry.ts";
import { LATEST_VERSION, type RunHeader } from "../../saga/journal.ts";
import { hasEnded } from "../../saga/journals/journal-rules.ts";
import { EncodedJson } from "../../saga/payload-slices.ts";
import { increasingClock, newRunId } from "../../saga/run-ids.ts";
import { plainJson, plainOf, runJson } from "../../saga/run-json.ts";
import { checkName } from "../../saga/saga.ts";
import { isTraceparent } from "../../saga/tracing.ts";
import { mayWait, waitsOf } from "../../saga/waits.ts";
import { payloadOf } from "../../services/received-payloads.ts";
import { RunWaiters } from "../../services/run-waiters.ts";
import type { PermittedRuns, SagaAccess } from "../../services/saga-access.ts";
import { EventStream, type ServerEvent } from "./event-stream.ts";
import type { ApiCall, CallOf, Handlers } from "./route.ts";

type RunPorts = Pick<Ports, "clock" | "random">;

const WAIT_MS = 30_000;
/** A node that is cut off or removed closes an event stream after this time. */
const UNAVAILABLE_MS = 10_000;
/** The id of the last event of a stream. */
const END = "end";

/** Returns a function that creates the handle of a run on a node. Such a handle cannot wait for the result. */
export function runHandles({ clock, random }: RunPorts): (journal: PermittedRuns, id: string) => Run {
  const sentMs = increasingClock(clock);
  return (journal, id) =>
    new Run(id, {
      ...{ journal, clock, currentRun: () => undefined, changed: () => undefined },
      ended: () => Promise.reject(new Error("a node does not wait through a handle")),
      newId: () => random.bytes(12).toHex(),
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

  handlers(): Handlers<typeof runRoutes> {
    const runsOf = ({
      principal,
      input,
    }: ApiCall & { readonly input: { readonly namespace?: string } }): PermittedRuns =>
      this.#sagas.runsOf(principal, input.namespace);
    return {
      start: (call) => this.#start(call),
      signal: async (call) => {
        const { namespace: _, name, data, ...options } = call.input;
        const encoded = new EncodedJson(data, await payloadOf("send a signal", "data", data));
        await this.#handle(runsOf(call), call.names.run).signal(name, encoded, options);
      },
      cancel: (call) => this.#handle(runsOf(call), call.names.run).cancel(call.input.reason),
      list: async (call) => {
        const { runs, next } = await runsOf(call).matching(call.input);
        return { runs: runs.map(runJson), next };
      },
      read: (call) => this.#described(runsOf(call), call.names.run),
      result: async (call) => {
        const [runs, id] = [runsOf(call), call.names.run];
        const leave = this.#waiters.enter(call.principal);
        await this.#wait(runs, id, call.input.timeoutMs ?? WAIT_MS, call.signal).finally(leave);
        return await this.#described(runs, id);
      },
      events: (call) => {
        // A browser reconnects to the same URL, so the header takes precedence.
        const { "last-event-id": last = "" } = call.request.headers;
        if (last === END) return new EventStream();
        const { after } =
          last === "" ? call.input : parseRequest(runRoutes.events.request, { after: last }, "use the Last-Event-ID");
        return new EventStream(this.#follow(call, runsOf(call), after));
      },
    };
  }

  async #start({
    principal,
    input: given,
    request,
  }: CallOf<typeof runRoutes.start>): Promise<ResponseOf<typeof runRoutes.start>> {
    const { clock, random } = this.#ports;
    const createdMs = clock.wallMs();
    const { saga, id = newRunId(random, createdMs), version = LATEST_VERSION } = given;
    checkName("start a run", id, "its id");
    checkName("start a run", saga, "the name of its saga");
    const { traceparent } = request.headers;
    const header: RunHeader = {
      ...{ id, saga, version, createdMs, seed: random.bytes(12).toHex(), isUnchecked: true },
      input: await payloadOf("start a run", "input", given.input),
      ...admissionOf(given, createdMs),
      ...(isTraceparent(traceparent) && { traceparent }), // Trace Context, section 3.2.2: an invalid one is ignored
    };
    return { id, isNew: await this.#sagas.runsOf(principal, given.namespace).startOnce(header) };
  }

  /** The state is read last, so that an ended run has its final one. */
  async #described(runs: PermittedRuns, id: string): Promise<DescribedRun> {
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

  async *#follow(
    call: CallOf<typeof runRoutes.events>,
    runs: PermittedRuns,
    after: number | undefined,
  ): AsyncGenerator<readonly ServerEvent[]> {
    const id = call.names.run;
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
