/**
 * A statement whose connection broke may still be on its way, or wait in the server, when its client has repeated it
 * and has gone on.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { PgLink } from "../../../host/postgres/pg-link.ts";
import { postgresBinDirectory, sharedPostgres } from "../../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../host/postgres/testing/when-installed.ts";
import type { JournalChange } from "../../journal.ts";
import type { RunStatus } from "../../run/run-events.ts";
import { PostgresJournal } from "./postgres-journal.ts";
import { prepareTables } from "./tables.ts";

const header = { id: "r", saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 };
const step = (from: number, status: RunStatus): JournalChange => ({
  id: "r",
  from,
  entries: `entry\n${from}`,
  received: [],
  status: { status, data: undefined, note: undefined },
  endedMs: undefined,
  releases: status === "parked",
});

/** The first statement with the word `held` stays in the network, and only its client sees the connection break. */
async function open(database: string, held: string) {
  const { url } = await sharedPostgres();
  const server = await PgLink.open(url);
  await server.script(`create database ${database}`);
  await server.close();
  const place = new URL(database, url);
  const { hostname, port } = place;
  let late: (() => Promise<unknown>) | undefined;
  const network = createServer((near) => {
    const far = connect(Number(port), hostname);
    const closed = new Promise((resolve) => void far.on("close", resolve));
    let isHeld = false;
    for (const socket of [near, far]) socket.on("error", () => undefined);
    far.on("data", (bytes) => isHeld || near.write(bytes));
    near.on("close", () => isHeld || far.destroy());
    near.on("data", (bytes) => {
      if (late !== undefined || !bytes.includes(held)) return void far.write(bytes);
      isHeld = true;
      near.destroy();
      late = () => {
        far.end(bytes);
        return closed;
      };
    });
  });
  await once(network.listen(0, "127.0.0.1"), "listening");
  place.port = String((network.address() as AddressInfo).port);
  const link = await PgLink.open(place.href, { retryTimeoutMs: 100_000 });
  onTestFinished(async () => {
    await link.close();
    network.close();
  });
  await prepareTables(link);
  return { journal: new PostgresJournal(link), arrive: () => late?.() ?? Promise.reject(new Error("none was held")) };
}

whenInstalled(postgresBinDirectory !== undefined, "late statements (PostgreSQL 17)", () => {
  it("saga-journal/atomic-write: a late write does not take a run from the worker that executes it", async () => {
    const { journal, arrive } = await open("late_write", '"parked"');
    await journal.join("one");
    await journal.write("one", [{ ...step(0, "running"), header }]);
    await journal.write("one", [step(1, "parked")]);
    await journal.resume("r");
    await journal.claim("one", ["r"]);
    await journal.write("one", [step(2, "compensating")]);
    await arrive();
    expect(await journal.views(["r"])).toMatchObject([{ status: "compensating", owner: "one" }]);
  }, 120_000);

  it("saga-journal/fenced: a late join does not revive a worker that was ended and forgotten", async () => {
    const { journal, arrive } = await open("late_join", "sleeper");
    await journal.join("sleeper");
    await journal.end("sleeper");
    await journal.release("sleeper", 10);
    await arrive();
    await expect(journal.beat("sleeper", 1)).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
  }, 120_000);

  it("saga-journal/stable-owner: a repeated join does not revive a worker whose runs others are about to give free", async () => {
    const { journal } = await open("repeated_join", "nothing is held");
    await journal.join("one");
    await journal.end("one", 0);
    await expect(journal.join("one")).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
    expect((await journal.poll("two", [], 10)).workers).toMatchObject([{ id: "one", isEnded: true }]);
  }, 120_000);
});
