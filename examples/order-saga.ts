// An order saga across three services that survives a crash of its worker process.
//
//   npx node examples/order-saga.ts            stock, bank and shipping all succeed
//   npx node examples/order-saga.ts --crash    the worker is killed after the charge, before the bank's response
//   npx node examples/order-saga.ts --reject   shipping rejects the order: the charge and reservation are compensated
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "althing";
import { connect } from "althing/client";
import { openEngine, saga } from "althing/saga";

interface Order {
  readonly item: string;
  readonly cents: number;
  /** Base URLs of the three services. */
  readonly stock: string;
  readonly bank: string;
  readonly shipping: string;
}

const order = saga("order", async (ctx, { item, cents, stock, bank, shipping }: Order) => {
  await ctx.http("reserve", `${stock}/reserve/${item}`, { compensate: `${stock}/release/${item}` });
  const receipt = await ctx.http<string>("charge", `${bank}/charge/${cents}`, {
    compensate: `${bank}/refund/${cents}`,
  });
  await ctx.http("ship", `${shipping}/send/${item}`); // a 409 response aborts the saga
  return receipt;
});

/** Runs a worker that executes orders until it is killed. */
async function work(cluster: string): Promise<void> {
  const http = { allowPrivate: true }; // the services are on this machine
  await openEngine(await connect(cluster), { sagas: [order], http });
}

/** Starts a single-node cluster, the services and a worker, and orders a chair. */
async function main(flags: ReadonlySet<string>): Promise<void> {
  const dir = await mkdtemp(join(tmpdir(), "order-saga-"));
  const node = await start({ dir });
  let worker = newWorker(node.address);

  const done: string[] = [];
  const servers: Server[] = [];
  const serve = async (name: string): Promise<string> => {
    const receipts = new Map<string, string>(); // by idempotency key: a retry only gets the first response
    const server = createServer((request, response) => {
      const what = `${name}${request.url}`;
      const key = String(request.headers["idempotency-key"]);
      if (name === "shipping" && flags.has("--reject")) {
        response.writeHead(409).end("we do not deliver there");
        return;
      }
      const receipt = receipts.get(key) ?? `receipt ${receipts.size + 1} of the ${name}`;
      const isNew = !receipts.has(key);
      if (isNew) done.push(what);
      receipts.set(key, receipt);
      console.log(`${what}${isNew ? "" : " (asked again, done before)"}`);
      if (flags.has("--crash") && isNew && name === "bank") {
        console.log(`process ${worker.pid} is killed`);
        worker.kill("SIGKILL"); // it never receives the response
        worker = newWorker(node.address);
      } else response.end(receipt);
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    servers.push(server);
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const services = { stock: await serve("stock"), bank: await serve("bank"), shipping: await serve("shipping") };

  const engine = await openEngine(node); // only starts runs; the worker executes them
  const run = await engine.start(order, { item: "chair", cents: 9_900, ...services });
  const end = await run.result().catch((error: unknown) => (error instanceof Error ? error.message : String(error)));
  console.log(`the end: ${end}`);

  const expected = flags.has("--reject")
    ? ["stock/reserve/chair", "bank/charge/9900", "bank/refund/9900", "stock/release/chair"]
    : ["stock/reserve/chair", "bank/charge/9900", "shipping/send/chair"];
  const isRight = done.join() === expected.join();
  console.log(isRight ? "each effect happened once" : `wrong: ${done.join(", ")}`);
  process.exitCode = isRight ? 0 : 1;

  worker.kill();
  for (const server of servers) {
    server.close();
    server.closeAllConnections();
  }
  await engine.close();
  await node.close();
  await rm(dir, { recursive: true });
}

function newWorker(cluster: string): ChildProcess {
  return fork(import.meta.filename, ["--worker", cluster]);
}

const [first, cluster] = process.argv.slice(2);
if (first === "--worker" && cluster !== undefined) await work(cluster);
else await main(new Set(process.argv.slice(2)));
