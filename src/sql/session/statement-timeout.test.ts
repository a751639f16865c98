/** In the extended protocol, `statement_timeout` runs from the first message of a statement to its Execute or Sync. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer, type TestSession } from "./testing/memory-server.ts";

const TIMED_OUT = "57014 canceling statement due to statement timeout";

async function open(): Promise<{ readonly server: MemoryServer; readonly client: TestSession }> {
  const server = new MemoryServer();
  const client = await server.connect();
  await client.run("set statement_timeout = 1000");
  await client.prepare("nap", "select 1 from pg_sleep(0.6)");
  await client.prepare("one", "select 1");
  return { server, client };
}

test.for<readonly [string, (client: TestSession) => unknown]>([
  ["Parse", ({ session }) => session.prepare("", "select 2", [])],
  ["Bind", ({ session }) => session.bind("early", "one", [])],
  ["Describe", ({ session }) => session.describeStatement("one")],
])("%s starts it, and Execute has only the rest", async ([, send]) => {
  const { server, client } = await open();
  const { clock } = server.cluster.link;
  const startMs = clock.monotonicMs();
  await server.until(send(client));
  await server.cluster.pass(600);
  expect(await server.until(client.call("nap"))).toBe(TIMED_OUT);
  expect(clock.monotonicMs() - startMs).toBeLessThan(1_100);
  expect(await server.until(client.call("nap"))).toBe("1");
});

test("a statement that does not wait fails if no time is left", async () => {
  const { server, client } = await open();
  client.session.describeStatement("one");
  await server.cluster.pass(1_100);
  expect(await server.until(client.call("one"))).toBe(TIMED_OUT);
});

test.for<readonly [string, (client: TestSession) => unknown]>([
  ["Execute", async (client) => await client.textOf(await client.session.execute("", 0))],
  ["Sync", ({ session }) => session.sync()],
  ["a simple query", (client) => client.start("select 3")],
  ["an error", ({ session }) => expect(() => session.describeStatement("none")).toThrow("does not exist")],
])("%s ends it", async ([, send]) => {
  const { server, client } = await open();
  await client.session.bind("", "one", []);
  await server.cluster.pass(600);
  await server.until(send(client));
  await server.cluster.pass(2_000);
  expect(await server.until(client.call("nap"))).toBe("1");
});
