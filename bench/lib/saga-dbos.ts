/**
 * The same sagas with DBOS Transact. Undoing is the program's own work there. Its npm package is installed by the
 * benchmark.
 */
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type PeerOptions, type SagaPeer, STEP, TOGETHER } from "./saga-peer.ts";

interface Handle<R> {
  getResult(): Promise<R>;
}

/** The part of `@dbos-inc/dbos-sdk` that the benchmark uses. */
export interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  shutdown(): Promise<void>;
  registerWorkflow<A extends readonly unknown[], R>(
    run: (...args: A) => Promise<R>,
    config: { readonly name: string },
  ): (...args: A) => Promise<R>;
  runStep<T>(work: () => Promise<T>, config: { readonly name: string }): Promise<T>;
  startWorkflow<A extends readonly unknown[], R>(
    workflow: (...args: A) => Promise<R>,
    options?: { readonly workflowID: string },
  ): (...args: A) => Promise<Handle<R>>;
  retrieveWorkflow<R>(id: string): Handle<R>;
  sleep(ms: number): Promise<void>;
  now(): Promise<number>;
}

export async function openDbos({ url, packages, isHanging, stepped, woken, hanging }: PeerOptions): Promise<SagaPeer> {
  const path = createRequire(join(packages, "package.json")).resolve("@dbos-inc/dbos-sdk");
  const { DBOS } = (await import(pathToFileURL(path).href)) as { readonly DBOS: Dbos };
  const one = (): Promise<number> => DBOS.runStep(() => Promise.resolve(1), { name: STEP });
  const steps = DBOS.registerWorkflow(
    async (count: number) => {
      let done = 0;
      for (let i = 0; i < count; i++) done += await one();
      return done;
    },
    { name: "steps" },
  );
  const undo = DBOS.registerWorkflow(
    async () => {
      const undos: (() => Promise<number>)[] = [];
      try {
        for (let i = 0; i < 5; i++) {
          undos.push(one);
          await one();
        }
        throw new Error("it is full");
      } catch {
        let undone = 0;
        for (const work of undos.reverse()) undone += await work();
        return undone;
      }
    },
    { name: "undo" },
  );
  const fan = DBOS.registerWorkflow(
    async (count: number) => (await Promise.all(Array.from({ length: count }, one))).length,
    { name: "fan" },
  );
  const long = DBOS.registerWorkflow(
    async (alone: number, together: number) => {
      let done = 0;
      const step = (): Promise<number> =>
        DBOS.runStep(
          () => {
            stepped();
            return Promise.resolve(1);
          },
          { name: STEP },
        );
      for (let i = 0; i < alone; i++) done += await step();
      for (let i = 0; i < together; i += TOGETHER) {
        done += (await Promise.all(Array.from({ length: TOGETHER }, step))).length;
      }
      for (let i = 0; i < alone; i++) done += await step();
      return done;
    },
    { name: "long" },
  );
  const sleep = DBOS.registerWorkflow(
    async (untilMs: number) => {
      await one();
      await DBOS.sleep(Math.max(0, untilMs - Date.now()));
      woken(Date.now() - untilMs);
    },
    { name: "sleep" },
  );
  const half = DBOS.registerWorkflow(
    async () => {
      const first = await one();
      const second = await DBOS.runStep(
        () => {
          if (!isHanging) return Promise.resolve(1);
          hanging();
          return new Promise<number>(() => undefined);
        },
        { name: "second" },
      );
      return first + second;
    },
    { name: "half" },
  );
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: url, runAdminServer: false, logLevel: "error" });
  await DBOS.launch();
  return {
    steps: async (count) => await (await DBOS.startWorkflow(steps)(count)).getResult(),
    undo: async () => await (await DBOS.startWorkflow(undo)()).getResult(),
    fan: async (count) => await (await DBOS.startWorkflow(fan)(count)).getResult(),
    long: async (alone, together) => await (await DBOS.startWorkflow(long)(alone, together)).getResult(),
    sleep: async (workflowID, untilMs) => {
      await DBOS.startWorkflow(sleep, { workflowID })(untilMs);
    },
    half: async (workflowID) => {
      await DBOS.startWorkflow(half, { workflowID })();
    },
    end: async (id) => await DBOS.retrieveWorkflow<number>(id).getResult(),
    close: () => DBOS.shutdown(),
  };
}
