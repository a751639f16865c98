/** Clients of a simulated cluster, and the histories that they record for the consistency checkers. */
import { Prng } from "../../../src/base/prng.ts";
import { type AppendOp, type RegisterOp, TransactionHistory } from "../../../src/sim/checkers/transaction.ts";
import { type PlannedOp, TxnWorkload } from "../../../src/sim/checkers/txn-workload.ts";
import { orRollBack, read, undone, write } from "../../../src/txn/testing/programs.ts";
import type { TxnWorld } from "../../../src/txn/testing/txn-world.ts";
import type { Program, RunEnd, Step } from "../../../src/txn/testing/world-gateway.ts";
import type { IsolationLevel, StatementResult } from "../../../src/txn/transaction-service.ts";

/** Each of `clients` runs one transaction after the other, until `count` of them have ended. */
export function keepBusy(
  world: TxnWorld,
  { clients, count, forMs }: { readonly clients: number; readonly count: number; readonly forMs: number },
  next: (client: number) => { readonly program: Program; readonly ended: (end: RunEnd) => void },
): number {
  let begun = 0;
  let ended = 0;
  const go = (client: number): void => {
    if (begun >= count) return;
    begun++;
    const { program, ended: done } = next(client);
    const gateway = world.gateways[client % world.gateways.length];
    if (gateway === undefined) return;
    let isTold = false;
    gateway.run(program, (end) => {
      if (isTold) return;
      isTold = true;
      done(end);
      ended++;
      world.after(world.prng.unit() * 5, () => go(client));
    });
  };
  for (let client = 0; client < clients; client++) world.after(world.prng.unit() * 5, () => go(client));
  world.run(world.nowMs + forMs, () => ended >= count);
  begun = count; // the world may run on
  return ended;
}

const outcomeOf = ({ outcome }: RunEnd): "committed" | "aborted" | "unknown" => {
  switch (outcome.type) {
    case "committed":
      return "committed";
    case "retry":
    case "aborted":
      return "aborted";
    case "unknown":
      return "unknown";
    case "crashed":
      return outcome.mayCommit ? "unknown" : "aborted";
  }
};

export interface WorkloadShape {
  readonly level: IsolationLevel;
  readonly clients: number;
  readonly count: number;
  readonly forMs: number;
  readonly keys?: number;
  /**
   * Some reads take a lock, write the key, and roll back to a savepoint. The value that was read counts all the same.
   */
  readonly hasSavepoints?: boolean;
}

/** Many transactions read, lock or write one row several times: what they have of it may be lost in between. */
const REPEAT_CHANCE = 0.3;

/** list-append: the value of a key is a list, and transactions append to it. */
export function runListAppend(
  world: TxnWorld,
  shape: WorkloadShape,
): ReturnType<TransactionHistory<AppendOp>["transactions"]> {
  const history = new TransactionHistory<AppendOp>();
  const prng = new Prng(world.options.seed + 1);
  const keys = shape.keys ?? 6;
  const workload = new TxnWorkload({ seed: prng.u32(), keys, maxWritesPerKey: 30, repeatChance: REPEAT_CHANCE });
  const tries = (): boolean => shape.hasSavepoints === true && prng.chance(0.3);
  runHistory(world, shape, history, (done) =>
    orRollBack(listAppend(workload.next(), { level: shape.level, tries }, done)),
  );
  return history.transactions();
}

/** rw-register: reads and blind writes. */
export function runRegister(
  world: TxnWorld,
  shape: WorkloadShape,
): ReturnType<TransactionHistory<RegisterOp>["transactions"]> {
  const history = new TransactionHistory<RegisterOp>();
  const prng = new Prng(world.options.seed + 2);
  const keys = shape.keys ?? 6;
  const workload = new TxnWorkload({ seed: prng.u32(), keys, maxWritesPerKey: 1_000, repeatChance: REPEAT_CHANCE });
  runHistory(world, shape, history, (done) => register(workload.next(), done));
  return history.transactions();
}

function runHistory<Op>(
  world: TxnWorld,
  { clients, count, forMs }: WorkloadShape,
  history: TransactionHistory<Op>,
  make: (done: Op[]) => Program,
): void {
  // After an unknown outcome the client continues under a new process number, because the transaction may still be in
  // progress.
  const processes = Array.from({ length: clients }, (_, i) => i);
  let last = clients;
  const open = new Map<number, Op[]>();
  keepBusy(world, { clients, count, forMs }, (client) => {
    const done: Op[] = [];
    const id = history.begin(processes[client] ?? 0);
    open.set(id, done);
    return {
      program: make(done),
      ended: (end) => {
        if (!open.delete(id)) return; // it outlasted the run, and counts as unknown
        const outcome = outcomeOf(end);
        history.end(id, outcome, done);
        if (outcome === "unknown") processes[client] = last++;
      },
    };
  });
  for (const [id, done] of open) history.end(id, "unknown", done);
  open.clear();
}

function* listAppend(
  plan: readonly PlannedOp[],
  { level, tries }: { readonly level: IsolationLevel; readonly tries: () => boolean },
  done: AppendOp[],
): Program {
  for (const op of plan) {
    if (op.type === "read" && tries()) {
      done.push({ type: "read", key: op.key, list: yield* undone(readAndReplace(op.key)) });
      continue;
    }
    if (op.type === "read") {
      const list = ((yield* read(op.key)) as number[] | undefined) ?? []; // written below
      done.push({ type: "read", key: op.key, list });
      continue;
    }
    // At READ COMMITTED, a transaction has to lock what it reads and then overwrites.
    const before = (yield* read(op.key, level === "read-committed" ? "update" : undefined)) as number[] | undefined;
    yield* write(op.key, [...(before ?? []), op.value], level === "read-committed");
    done.push({ type: "append", key: op.key, value: op.value });
  }
  return "commit";
}

/** Reads a list under a lock, and replaces it. */
function* readAndReplace(key: string): Generator<Step, readonly number[], StatementResult> {
  const list = ((yield* read(key, "update")) as number[] | undefined) ?? []; // written below
  yield* write(key, [...list, 0]);
  return list;
}

function* register(plan: readonly PlannedOp[], done: RegisterOp[]): Program {
  for (const op of plan) {
    if (op.type === "read") {
      const value = (yield* read(op.key)) as number | undefined; // written below
      done.push({ type: "read", key: op.key, value });
    } else {
      yield* write(op.key, op.value);
      done.push({ type: "write", key: op.key, value: op.value });
    }
  }
  return "commit";
}
