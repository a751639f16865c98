/**
 * The parts that all scenarios of `althing demo` share. A scenario runs a workload on one system, kills a node in the
 * middle of it, and compares the cluster's data with a result that it computed from the input alone.
 */
import { constantDelay } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import { clock } from "../../client/clock.ts";
import type { Credentials } from "../../client/credentials.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { retry } from "../../ports/retry.ts";
import { type CommandContext, DEFAULT_TIMEOUT_MS } from "../context.ts";
import type { DevCluster } from "../dev/cluster.ts";
import { CliFailure } from "../failure.ts";
import type { DemoInput } from "./input.ts";

export interface Stage {
  /** Its signal also aborts when the scenario times out. */
  readonly context: CommandContext;
  readonly cluster: DevCluster;
  /** The URL of node `id` is at index `id - 1`. */
  readonly endpoints: readonly string[];
  /** The administrator's token, and endpoints with TLS: another user may take the port of a killed node. */
  readonly admin: { readonly endpoints: readonly string[]; readonly credentials: Credentials };
  readonly input: DemoInput;
  /** True if the scenario must change a stored value before it verifies, to show that its check can fail. */
  readonly corrupt: boolean;
  progress(done: number, total: number, unit: string): void;
  /** Sends SIGKILL. `role` says why the node matters. The node stays down until `restart`, or the scenario's end. */
  kill(id: number, role: string): Promise<void>;
  restart(): Promise<void>;
}

export function adminClient({ admin: { endpoints, credentials }, context: { signal } }: Stage): ApiClient {
  return new ApiClient(endpoints, { timeoutMs: DEFAULT_TIMEOUT_MS, signal, credentials });
}

export interface ScenarioOutcome {
  /** The claim that was checked. */
  readonly verified: string;
  /** Empty if the check passed. */
  readonly problems: readonly string[];
}

export type Scenario = (stage: Stage) => Promise<ScenarioOutcome>;

/** Describes each entry that is missing, different or unexpected. */
export function differences<V>(expected: ReadonlyMap<string, V>, actual: ReadonlyMap<string, V>): string[] {
  const problems: string[] = [];
  const show = (value: V | undefined): string => JSON.stringify(value).slice(0, 70);
  for (const [key, value] of expected) {
    if (!actual.has(key)) problems.push(`${key} is missing`);
    else if (actual.get(key) !== value) problems.push(`${key} is ${show(actual.get(key))}, expected ${show(value)}`);
  }
  for (const key of actual.keys()) if (!expected.has(key)) problems.push(`${key} is unexpected`);
  return problems;
}

export interface Workload<T> {
  readonly items: readonly T[];
  readonly unit: string;
  readonly concurrency: number;
  /** Must be idempotent, because it is retried after an error. */
  readonly run: (item: T) => Promise<unknown>;
  /** Called once, when half of the items are done and other requests are in flight. */
  readonly midway?: () => Promise<void>;
}

export async function runWorkload<T>(stage: Stage, workload: Workload<T>): Promise<void> {
  const { items, unit, concurrency, run, midway } = workload;
  const queue = items.values();
  let done = 0;
  const worker = async (): Promise<void> => {
    for (const item of queue) {
      await withRetry(stage, () => run(item));
      stage.progress(++done, items.length, unit);
      if (done === Math.ceil(items.length / 2)) await midway?.();
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

const POLL_MS = 100;

/** Retries an idempotent request until it succeeds or the scenario times out; then it reports the last error. */
export async function withRetry<T>({ context: { signal } }: Stage, request: () => Promise<T>): Promise<T> {
  signal.throwIfAborted();
  try {
    return await retry({ clock }, { ...constantDelay(POLL_MS), signal, retryIf: () => true }, request);
  } catch (cause) {
    throw new CliFailure("timeout", `timed out: ${messageOf(cause)}`, { cause });
  }
}

/** Polls until `condition` holds. `pending` describes the state in which it does not. */
export async function until(stage: Stage, pending: string, condition: () => Promise<boolean>): Promise<void> {
  await withRetry(stage, async () => {
    if (!(await condition())) throw new Error(pending);
  });
}

export const count = (value: number): string => value.toLocaleString("en");
