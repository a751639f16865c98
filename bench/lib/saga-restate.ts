/** The same sagas with Restate. Its server calls them over HTTP/2. Its npm packages are installed by the benchmark. */
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { type PeerOptions, type SagaPeer, STEP, TOGETHER } from "./saga-peer.ts";

/** The part of `@restatedev/restate-sdk` that the benchmark uses. */
interface Context {
  run<T>(name: string, work: () => T | Promise<T>): Promise<T>;
  sleep(ms: number): Promise<void>;
}

interface Restate {
  service(definition: object): object;
  endpoint(): { bind(service: object): { listen(port: number): Promise<number> } };
  readonly CombineablePromise: { all<T>(promises: readonly Promise<T>[]): Promise<readonly T[]> };
  readonly RestatePromise?: { all<T>(promises: readonly Promise<T>[]): Promise<readonly T[]> };
}

/** `url` is the ingress; the port after it is the admin API. */
export async function openRestate({
  url,
  packages,
  port,
  isHanging,
  stepped,
  woken,
  hanging,
}: PeerOptions): Promise<SagaPeer> {
  const path = createRequire(join(packages, "package.json")).resolve("@restatedev/restate-sdk");
  const restate = (await import(pathToFileURL(path).href)) as Restate;
  const promises = restate.RestatePromise ?? restate.CombineablePromise;
  const one = (ctx: Context): Promise<number> => ctx.run(STEP, () => 1);
  const handlers = {
    steps: async (ctx: Context, count: number) => {
      let done = 0;
      for (let i = 0; i < count; i++) done += await one(ctx);
      return done;
    },
    undo: async (ctx: Context) => {
      const undos: ((ctx: Context) => Promise<number>)[] = [];
      try {
        for (let i = 0; i < 5; i++) {
          undos.push(one);
          await one(ctx);
        }
        throw new Error("it is full");
      } catch {
        let undone = 0;
        for (const work of undos.reverse()) undone += await work(ctx);
        return undone;
      }
    },
    fan: async (ctx: Context, count: number) =>
      (await promises.all(Array.from({ length: count }, () => one(ctx)))).length,
    long: async (ctx: Context, { alone, together }: { readonly alone: number; readonly together: number }) => {
      let done = 0;
      const step = (): Promise<number> =>
        ctx.run(STEP, () => {
          stepped();
          return 1;
        });
      for (let i = 0; i < alone; i++) done += await step();
      for (let i = 0; i < together; i += TOGETHER) {
        done += (await promises.all(Array.from({ length: TOGETHER }, step))).length;
      }
      for (let i = 0; i < alone; i++) done += await step();
      return done;
    },
    sleep: async (ctx: Context, untilMs: number) => {
      await one(ctx);
      await ctx.sleep(Math.max(0, untilMs - Date.now()));
      woken(Date.now() - untilMs);
    },
    half: async (ctx: Context) => {
      const first = await one(ctx);
      const second = await ctx.run("second", () => {
        if (!isHanging) return 1;
        hanging();
        return new Promise<number>(() => undefined);
      });
      return first + second;
    },
  };
  await restate
    .endpoint()
    .bind(restate.service({ name: "bench", handlers }))
    .listen(port);
  const { hostname, port: ingress } = new URL(url);
  const admin = `http://${hostname}:${Number(ingress) + 1}`;
  await post(`${admin}/deployments`, { uri: `http://127.0.0.1:${port}`, force: true });
  const call = (what: string, body?: unknown): Promise<number> => post(`${url}/bench/${what}`, body) as Promise<number>;
  return {
    steps: (count) => call("steps", count),
    undo: () => call("undo"),
    fan: (count) => call("fan", count),
    long: (alone, together) => call("long", { alone, together }),
    sleep: async (id, untilMs) => {
      await post(`${url}/bench/sleep/send`, untilMs, id);
    },
    half: async (id) => {
      await post(`${url}/bench/half/send`, undefined, id);
    },
    end: (id) => post(`${url}/bench/half`, undefined, id) as Promise<number>, // waits for the run with this key
    close: () => Promise.resolve(),
  };
}

async function post(url: string, body: unknown, key?: string): Promise<unknown> {
  const headers = {
    ...(body === undefined ? {} : { "content-type": "application/json" }),
    ...(key === undefined ? {} : { "idempotency-key": key }),
  };
  const text = body === undefined ? {} : { body: JSON.stringify(body) };
  const response = await fetch(url, { method: "POST", headers, ...text });
  const answer = await response.text();
  if (!response.ok) throw new Error(`Cannot use Restate: ${url} returned ${response.status} ${answer}`);
  return answer === "" ? undefined : JSON.parse(answer);
}
