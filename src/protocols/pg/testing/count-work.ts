/**
 * Prints the work of SQL and of the protocol for each of pgbench's statements, as JSON. It needs a process of its own,
 * because V8 counts calls only in code that it compiles after the counting has begun.
 */
import { Session } from "node:inspector/promises";
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { promiseHooks } from "node:v8";

export interface Work {
  /** Distinct functions. */
  readonly functions: number;
  readonly calls: number;
  /** Those created before the response, or before the statement first waits. */
  readonly promises: number;
  /** To the socket. */
  readonly writes: number;
}

// No time slice ends, however slow the machine is.
performance.now = () => 0;
const inspector = new Session();
inspector.connect();
await inspector.post("Profiler.enable");
await inspector.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
const { bind, describePortal, execute, parse, query, startup, sync, TestPort } = await import("./raw-client.ts");

const port = new TestPort({}, { catalogLeases: { checksMin: 1, pauseMs: 0 } });
const responses: Buffer[] = [];
const write = (chunk: Buffer, _: string, done: () => void): void => {
  responses.push(chunk);
  done();
};
const socket = new Duplex({ read: () => undefined, write });
port.pg.take(socket);

async function send(...messages: readonly Buffer[]): Promise<Pick<Work, "promises" | "writes">> {
  const bytes = Buffer.concat(messages);
  let promises = 0;
  responses.length = 0;
  // It returns a function that removes the hook.
  const stop = promiseHooks.onInit(() => promises++) as () => void;
  socket.emit("data", bytes);
  stop();
  while (responses.at(-1)?.at(-6) !== "Z".charCodeAt(0)) await setImmediate();
  if (Buffer.concat(responses).includes("SERROR")) throw new Error(Buffer.concat(responses).toString());
  await setImmediate();
  return { promises, writes: responses.length };
}

async function takeCalls(): Promise<Pick<Work, "functions" | "calls">> {
  const { result } = await inspector.post("Profiler.takePreciseCoverage");
  const counts = result
    .filter(({ url }) => /\/src\/(sql|protocols)\//.test(url) && !url.includes("/testing/"))
    .flatMap(({ functions }) => functions.map(({ ranges }) => ranges[0]?.count ?? 0))
    .filter((count) => count > 0);
  return { functions: counts.length, calls: counts.reduce((sum, count) => sum + count, 0) };
}

await send(startup());
await send(
  query(`CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts VALUES (1, 0);
    CREATE TABLE history (id bigserial PRIMARY KEY, account int, at timestamptz DEFAULT now())`),
);
const SELECT = "SELECT balance FROM accounts WHERE id = $1";
const INSERT = "INSERT INTO history (account) VALUES ($1)";
const UPDATE = "UPDATE accounts SET balance = balance + 1 WHERE id = $1";
for (const text of [SELECT, INSERT, UPDATE]) await send(parse(text, text), sync);
const prepared = (statement: string): Buffer[] => [bind(["1"], { statement }), describePortal(), execute(), sync];
const steps = (round: number): Readonly<Record<string, readonly Buffer[]>> => ({
  select: prepared(SELECT),
  "unnamed select": [parse(SELECT), bind(["1"]), describePortal(), execute(), sync],
  "simple select": [query(SELECT.replace("$1", String(round)))],
  "insert and commit": prepared(INSERT),
  begin: [query("BEGIN")],
  update: prepared(UPDATE),
  commit: [query("COMMIT")],
});

// A round may include a lease renewal, so the least of several counts.
const least: Record<string, Work> = {};
for (let round = 2; round < 12; round++) {
  for (const [name, messages] of Object.entries(steps(round))) {
    if (round < 8) await send(...messages);
    else {
      await takeCalls();
      const work = { ...(await send(...messages)), ...(await takeCalls()) };
      if (work.calls < (least[name]?.calls ?? Infinity)) least[name] = work;
    }
  }
}
process.stdout.write(JSON.stringify(least));
await port[Symbol.asyncDispose]();
