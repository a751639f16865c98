/**
 * A process that runs one transaction over two databases, and sends itself a signal at a given point. It prints the
 * transaction's id and, if it is resumed, how the call has ended.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { writeSync } from "node:fs";
import { connect } from "../../../../src/client.ts";
import { openTransactionManager, TransactionAborted } from "../../../../src/two-phase-commit.ts";
import { atExit } from "../at-exit.ts";
import { until } from "../until.ts";
import { deposit, intercepted, link } from "./banks.ts";

/** The method at which the process stops, and how many branches have completed it by then. */
const points = {
  "before any prepare": ["prepare", 0],
  "after one prepare": ["prepare", 1],
  "after all prepares": ["prepare", 2],
  "after the decision": ["commit", 0],
  "after one commit": ["commit", 1],
  "after all commits": ["commit", 2],
  "before a one-phase commit": ["commitOnePhase", 0],
  "after a one-phase commit": ["commitOnePhase", 1],
} as const;

export type Point = keyof typeof points;

export interface Plan {
  readonly log: string;
  /** The URLs of the databases, by resource name. A one-phase commit uses the last one. */
  readonly databases: Readonly<Record<string, string>>;
  readonly account: number;
  readonly point: Point;
  readonly signal: "SIGKILL" | "SIGSTOP";
  readonly timeoutMs: number;
}

export interface Coordinator extends Disposable {
  readonly process: ChildProcess;
  /** Resolves at the point. */
  readonly txId: Promise<string>;
  /** Resolves when the process has exited, with its last line: `committed`, `aborted` or another error. */
  readonly result: Promise<string | undefined>;
}

export function startCoordinator(plan: Plan): Coordinator {
  const child = spawn(process.execPath, [import.meta.filename, JSON.stringify(plan)], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const kill = (): void => void child.kill("SIGKILL");
  const forget = atExit(kill);
  let output = "";
  child.stdout.on("data", (chunk: Buffer) => (output += chunk.toString()));
  const result = once(child, "close").then(() => output.split("\n")[1]);
  const txId = Promise.race([once(child.stdout, "data"), result]).then(() => output.split("\n")[0] ?? "");
  void result.then(forget);
  return { process: child, txId, result, [Symbol.dispose]: kill };
}

async function run({ log, databases, account, point, signal, timeoutMs }: Plan): Promise<string> {
  const [step, count] = points[point];
  let [txId, begun, completed] = ["", 0, 0];
  const resumed = Promise.withResolvers<void>();
  const stopAtPoint = (): void => {
    if (completed++ !== count) return;
    writeSync(1, `${txId}\n`);
    process.kill(process.pid, signal);
    resumed.resolve();
  };
  const around = async (call: () => Promise<unknown>): Promise<unknown> => {
    if (begun === 0) stopAtPoint();
    if (begun++ >= count) await resumed.promise;
    const result = await call();
    stopAtPoint();
    return result;
  };
  const names = Object.keys(databases);
  const resources = Object.fromEntries(
    Object.entries(databases).map(([name, url]) => [name, intercepted(link(url).resource, step, around)]),
  );
  const client = await until("the node", 120_000, () => connect(log).catch(() => undefined));
  const tm = await openTransactionManager({ resources, log: client, onEvent: () => undefined });
  try {
    await tm.run(
      async (tx) => {
        txId = tx.id;
        for (const name of step === "commitOnePhase" ? names.slice(-1) : names)
          await (await tx.use(name)).query(deposit(account));
      },
      { timeoutMs },
    );
    return "committed";
  } catch (error) {
    return error instanceof TransactionAborted ? "aborted" : String(error);
  } finally {
    await tm.close();
  }
}

if (import.meta.main) {
  writeSync(1, `${await run(JSON.parse(process.argv[2] ?? "") as Plan)}\n`);
  process.exit();
}
