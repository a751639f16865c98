/**
 * Random message sequences get the same responses from Althing and from PostgreSQL 17, with Sync and with Flush.
 * `ALTHING_LONG=1` runs many seeds. `SQL_SEED=17` runs one.
 */
import { connect } from "node:net";
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { MessageGenerator, MessagePlayer, readable, SCHEMA } from "./testing/random-messages.ts";
import { RawClient, startup, TestPort } from "./testing/raw-client.ts";

const only = process.env["SQL_SEED"];
const seedCount = process.env["ALTHING_LONG"] === "1" ? 60 : 6;
const seeds = only !== undefined ? [Number(only)] : Array.from({ length: seedCount }, (_, i) => i + 1);
const EXCHANGES = 250;

whenInstalled(postgresBinDirectory !== undefined, "message sequences (PostgreSQL 17)", () => {
  test.each(seeds)("random message sequences, seed %i", async (seed) => {
    const { hostname: host, port } = new URL((await sharedPostgres()).url);
    const reference = new RawClient(connect({ host, port: Number(port), noDelay: true }));
    using _ = { [Symbol.dispose]: () => void reference.socket.destroy() };
    reference.send(startup({ user: "althing", database: "postgres" }));
    await reference.ready();
    await reference.run(`create schema messages_${seed}; set search_path = messages_${seed}; ${SCHEMA}`);
    await using server = new TestPort();
    const client = await server.login();
    await client.run(SCHEMA);

    const [expected, actual] = [new MessagePlayer(reference), new MessagePlayer(client)];
    const generator = new MessageGenerator(new Prng(seed));
    const history: string[] = [];
    for (let i = 0; i < EXCHANGES; i++) {
      const exchange = generator.exchange();
      const responses = await expected.play(exchange);
      const requests = exchange.messages.map(
        (bytes) => `${readable(bytes.subarray(0, 1))} ${readable(bytes.subarray(5))}`,
      );
      history.push(`${exchange.mode}: ${requests.join(" | ")}\n    => ${responses.join(" | ")}`);
      expect((await actual.play(exchange)).join(" | "), history.slice(-4).join("\n")).toBe(responses.join(" | "));
    }
    expect(server.events).toEqual([]);
  });
});
