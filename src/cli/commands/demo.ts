/** `althing demo`: runs one scenario for each of the eight systems. The exit code is 0 only if every check passes. */
import { setMaxListeners } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { messageOf } from "../../base/errors.ts";
import { clock } from "../../client/clock.ts";
import { readLocalAuthority } from "../../host/tls/local-authority.ts";
import { sleep } from "../../ports/clock.ts";
import { ADMIN_TOKEN_FILE, openAdminToken } from "../../server/config/admin-token.ts";
import { type DemoSystem, demoSystems } from "../choices.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { consensus } from "../demo/consensus.ts";
import { loadInput } from "../demo/input.ts";
import { count, type Scenario, type ScenarioOutcome, type Stage } from "../demo/scenario.ts";
import { sql } from "../demo/sql.ts";
import { consistentHashing, fileSystem, mapReduce } from "../demo/storage.ts";
import { sagas, twoPhaseCommit } from "../demo/transactions.ts";
import { DevCluster } from "../dev/cluster.ts";
import type { NodeCommand } from "../dev/node-process.ts";
import { type ClusterPlan, endpointOf, nodeFlags, planCluster, secureEndpointOf } from "../dev/plan.ts";
import { freePorts } from "../dev/port-check.ts";
import type { ExitName } from "../exit-codes.ts";
import { hint, mainFile } from "../invocation.ts";
import type { Output } from "../output.ts";
import type { ProfileNode } from "../profile.ts";
import { plural, showBytes, showDuration } from "../show.ts";
import { right, shrink } from "../table.ts";
import { nodeV8Flags } from "../v8-flags.ts";

interface DemoOptions extends GlobalOptions {
  readonly input?: string;
  readonly only?: readonly DemoSystem[];
  readonly port?: number;
  /** The limit for each scenario, in milliseconds. */
  readonly timeout?: number;
  readonly corrupt?: boolean;
  readonly keep?: boolean;
}

interface Result extends ScenarioOutcome {
  readonly system: DemoSystem;
  /** The ids of the nodes that were killed. */
  readonly killed: readonly number[];
  readonly durationMs: number;
}

type CommandFor = (plan: ClusterPlan) => (node: ProfileNode) => NodeCommand;

const scenarios: Readonly<Record<DemoSystem, readonly [title: string, workload: string, run: Scenario]>> = {
  paxos: ["Paxos", "write each line through the etcd API", consensus],
  raft: ["Raft", "write each line through the etcd API", consensus],
  ring: ["Consistent hashing", "store objects on four nodes, then add a fifth", consistentHashing],
  "2pc": ["Two-phase commit", "transfer amounts between accounts on two tablets", twoPhaseCommit],
  sagas: ["Sagas", "publish each file in three steps, and compensate the rejected ones", sagas],
  files: ["File system", "upload and download every file", fileSystem],
  mapreduce: ["MapReduce", "count the words on the nodes", mapReduce],
  sql: ["SQL", "load two tables over the PostgreSQL protocol, and join them", sql],
};

/** With three replicas, the ring needs five nodes to show that replicas do not move between the old ones. */
const NODES = { paxos: 3, raft: 5 } as const;
/** Only these nodes run MapReduce tasks, so that the killed one has work and a small machine is not overloaded. */
const WORKERS = 2;
const TIMEOUT_MS = 300_000;
const PRINTED_PROBLEMS_MAX = 5;
const BAR_WIDTH = 20;

export async function demo(context: CommandContext, options: DemoOptions): Promise<ExitName> {
  return await runDemo(context, options, (plan) => (node) => ({
    file: process.execPath,
    args: [
      ...nodeV8Flags,
      mainFile(),
      ...nodeFlags(plan, node),
      "--local-tls",
      "--job-slots",
      node.id <= WORKERS ? "1" : "0",
    ],
    env: { ALTHING_ADMIN_TOKEN_FILE: path.join(path.dirname(plan.directory), ADMIN_TOKEN_FILE) },
  }));
}

/** Runs the demo with any program as the nodes. The tests also use etcd. */
export async function runDemo(context: CommandContext, options: DemoOptions, nodes: CommandFor): Promise<ExitName> {
  const { output } = context;
  const startedAt = performance.now();
  const input = await loadInput(options.input);
  const skipped = input.skipped === 0 ? "" : ` (${input.skipped} skipped: empty, binary or over the limits)`;
  output.note(`Input: ${input.files.length} files, ${showBytes(input.bytes)}, from ${input.source}${skipped}`);
  const selected = demoSystems.filter((system) => options.only?.includes(system) ?? true);
  const directory = await mkdtemp(path.join(os.tmpdir(), "althing-demo-"));
  const results: Result[] = [];
  try {
    const token = await openAdminToken(path.join(directory, ADMIN_TOKEN_FILE));
    const credentials = { token, ca: readLocalAuthority().certificate.toString() };
    for (const [engine, systems] of Map.groupBy(selected, (system) => (system === "paxos" ? "paxos" : "raft"))) {
      const port = options.port ?? (await freePorts(NODES[engine]));
      const data = path.join(directory, engine);
      const plan = planCluster({ directory: data, nodes: NODES[engine], port, consensus: engine }, undefined);
      const admin = { endpoints: plan.nodes.map(secureEndpointOf), credentials };
      const cluster = new DevCluster({ plan, command: nodes(plan), onEvent: () => undefined });
      try {
        output.note(output.noteStyle.dim(`\nStarting ${plan.nodes.length} nodes with ${scenarios[engine][0]}`));
        await cluster.start();
        for (const system of systems) {
          const [title, workload] = scenarios[system];
          output.note(`\n[${results.length + 1}/${selected.length}] ${output.noteStyle.strong(title)}: ${workload}`);
          const result = await runScenario(system, { context, cluster, input, admin }, options);
          report(output, result);
          results.push(result);
        }
      } finally {
        await cluster.close();
      }
    }
  } finally {
    if (options.keep === true) output.note(`\nData and logs are in ${directory}`);
    else await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  }
  return summarize(output, results, performance.now() - startedAt);
}

/** An error or a timeout fails the scenario, and the demo continues with the next one. */
async function runScenario(
  system: DemoSystem,
  { context, cluster, input, admin }: Pick<Stage, "context" | "cluster" | "input" | "admin">,
  options: DemoOptions,
): Promise<Result> {
  const { output } = context;
  const style = output.noteStyle;
  const startedAt = performance.now();
  const ended = new AbortController();
  const signal = AbortSignal.any([context.signal, ended.signal]);
  setMaxListeners(0, signal);
  const killed: number[] = [];
  const stage: Stage = {
    // The user's own profile and credentials belong to another cluster.
    context: { ...context, signal, env: {} },
    admin,
    cluster,
    endpoints: cluster.plan.nodes.map(endpointOf),
    input,
    corrupt: options.corrupt === true,
    progress: (done, total, unit) => {
      const bar = "█".repeat(Math.floor((BAR_WIDTH * done) / Math.max(1, total))).padEnd(BAR_WIDTH, "·");
      if (!signal.aborted) output.progress(`      ${style.accent(bar)} ${count(done)}/${count(total)} ${unit}`);
    },
    kill: async (id, role) => {
      if (signal.aborted || !(await cluster.kill(id))) return;
      killed.push(id);
      output.record({ event: "killed", system, node: id });
      output.note(`      ${style.warn("▼")} kill -9 node ${id} (${role})`);
    },
    restart: async () => {
      const stopped = cluster.nodes().filter(({ state }) => state === "stopped");
      await Promise.all(stopped.map(({ node }) => cluster.startNode(node.id)));
    },
  };
  const timeoutMs = options.timeout ?? TIMEOUT_MS;
  const timeout = async (): Promise<never> => {
    await sleep(clock, timeoutMs, signal);
    ended.abort();
    await sleep(clock, 1_000, context.signal); // lets the scenario fail with its own, more specific error
    throw new Error(`timed out after ${showDuration(timeoutMs)}`);
  };
  const outcome = await Promise.race([scenarios[system][2](stage), timeout()]).catch(
    (error: unknown): ScenarioOutcome => ({ verified: "the scenario did not finish", problems: [messageOf(error)] }),
  );
  ended.abort();
  context.signal.throwIfAborted();
  await stage.restart();
  return { system, ...outcome, killed, durationMs: Math.round(performance.now() - startedAt) };
}

function report(output: Output, result: Result): void {
  const style = output.noteStyle;
  const { problems } = result;
  const printed = problems.slice(0, PRINTED_PROBLEMS_MAX);
  const passed = problems.length === 0;
  output.record({ event: "checked", ...result, passed, problems: printed, problemCount: problems.length });
  if (passed) output.note(`      ${style.ok("✓")} ${result.verified}`);
  for (const problem of printed) output.note(`      ${style.bad("✗")} ${problem}`);
  if (problems.length > printed.length) output.note(`        and ${count(problems.length - printed.length)} more`);
}

function summarize(output: Output, results: readonly Result[], durationMs: number): ExitName {
  const { style } = output;
  const failed = results.filter(({ problems }) => problems.length > 0).map(({ system }) => system);
  const kills = results.flatMap(({ killed }) => killed).length;
  output.record({ event: "result", passed: failed.length === 0, failed, kills, durationMs: Math.round(durationMs) });
  output.note();
  output.table(
    ["SYSTEM", "RESULT", right("TIME"), shrink("CHECK")],
    results.map(({ system, problems: [problem], verified, durationMs: ms }) => [
      scenarios[system][0],
      problem === undefined
        ? { text: "passed", paint: (text) => style.ok(text) }
        : { text: "FAILED", paint: (text) => style.bad(text) },
      showDuration(ms),
      problem ?? verified,
    ]),
  );
  const passed = `${results.length - failed.length} of ${results.length} checks passed in ${showDuration(durationMs)}`;
  output.line();
  output.line(`${passed}, with ${plural(kills, "node")} killed.`);
  const next = failed.length === 0 ? "dev" : `demo --only ${failed.join()} --keep`;
  output.note(`Next: ${hint(next)} ${failed.length === 0 ? "starts a cluster for your own data" : "keeps the logs"}`);
  return failed.length === 0 ? "success" : "failure";
}
