/** The PostgreSQL wire protocol: start-up and SASL; and the messages of a session, with COPY and replication. */
import type { Prng } from "../../../src/base/prng.ts";
import { MessageGenerator, SCHEMA } from "../../../src/protocols/pg/testing/random-messages.ts";
import {
  cancelRequest,
  encryptionRequest,
  message,
  query,
  startup,
} from "../../../src/protocols/pg/testing/raw-client.ts";
import { TOKEN_PARAMETER } from "../../../src/wire/pg-startup.ts";
import { Connection } from "../lib/connection.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeString, mutateBytes, mutateText, mutateValue } from "../lib/mutate.ts";
import { checkSql, outcomeOf, PgClient, takeAll, untilReady } from "../lib/pg-client.ts";
import type { Target } from "../lib/target.ts";

const settings = Object.entries({
  ...{ application_name: "psql", client_encoding: "UTF8", DateStyle: "ISO, MDY", TimeZone: "Europe/Berlin" },
  ...{ extra_float_digits: "3", search_path: '"$user", public', statement_timeout: "10s", replication: "database" },
  ...{ options: "-c work_mem=4MB --role=ada -c a.b=c\\ d", IntervalStyle: "iso_8601", "_pq_.extension": "1" },
  ...{ default_transaction_isolation: "read committed", role: "ada", lc_monetary: "C", bytea_output: "escape" },
});

export const startups: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const ada = await node.addUser("ada", "admin");
  const sent: Buffer[] = [];
  const send = (connection: Connection, bytes: Buffer): void => {
    sent.push(bytes);
    probe.sending(Buffer.concat(sent));
    connection.send(bytes);
  };
  const scram = async (random: Prng, connection: Connection): Promise<void> => {
    const change = (text: string): Buffer => Buffer.from(random.chance(0.4) ? mutateText(random, text) : text);
    const first = change(random.pick(["n,,n=,r=nonce", "n,,n=,r=nonce", "y,a=ada,m=x,n=ada,r=nonce,x=1"]));
    const length = Buffer.alloc(4);
    length.writeUInt32BE(first.length);
    const body = Buffer.concat([Buffer.from("SCRAM-SHA-256\0"), length, first]);
    send(connection, message("p", random.chance(0.2) ? mutateBytes(random, body) : body));
    const responses = await untilReady(connection, "R");
    outcomeOf(responses);
    const nonce = /r=([^,]*)/.exec(responses.at(-1)?.body.toString() ?? "")?.[1];
    send(connection, message("p", change(`c=biws,r=${nonce},p=${"A".repeat(43)}=`)));
  };
  return {
    run: async (random) => {
      sent.length = 0;
      const usesScram = random.chance(0.3);
      const chosen = settings.filter(() => random.chance(0.12));
      const valid = { user: "ada", database: "althing", ...Object.fromEntries(chosen) };
      const parameters = mutateValue(random, valid, true) as typeof valid; // it keeps the types
      const token = random.chance(0.9) ? ada.token : mutateText(random, ada.token);
      const version = random.chance(0.9) ? 0x30000 : random.pick([0x20000, 0x30002, 0x3ffff, 0x40000]);
      const bytes = startup(usesScram ? parameters : { ...parameters, [TOKEN_PARAMETER]: token }, version);
      const connection = await Connection.open(node.server.address);
      if (random.chance(0.1)) {
        send(connection, encryptionRequest);
        await connection.read(() => (connection.bytes.length > 0 ? connection.take(1) : undefined));
      }
      const isBroken = random.chance(0.15);
      send(connection, isBroken ? mutateBytes(random, random.pick([bytes, bytes, cancelRequest(1, 2)])) : bytes);
      const responses = isBroken ? [] : await untilReady(connection, usesScram ? "R" : "Z");
      if (responses.at(-1)?.type === "R") await scram(random, connection);
      await connection.end();
      const outcome = outcomeOf([...responses, ...takeAll(connection)]);
      return { ...outcome, isAccepted: responses.at(-1)?.type === "Z" };
    },
    check: () => checkSql(node),
    close: () => node.close(),
  };
};

const START = "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'p', \"binary\" 'true')";
const replicationCommands = [
  ...[START, START, "IDENTIFY_SYSTEM", "READ_REPLICATION_SLOT s", "DROP_REPLICATION_SLOT t WAIT", "SHOW wal_level"],
  "CREATE_REPLICATION_SLOT t TEMPORARY LOGICAL pgoutput (SNAPSHOT 'nothing', TWO_PHASE false)",
];
/** A standby status update that asks for a reply, and hot standby feedback. */
const feedback = [Buffer.from(`r${"\0".repeat(32)}\x01`), Buffer.from(`h${"\0".repeat(24)}`)];

const copies: readonly (readonly [options: string, data: string])[] = [
  ["(format text, null 'x', delimiter '|')", "1|a\\tb\\101\\x41|x\n2|é|3\n\\.\n"],
  ["(format csv, header match, quote '\"', escape '\\', force_null (name))", 'id,name,n\r\n1,"a\n\\"b",2\r\n3,"",\r\n'],
  ["(format csv, encoding 'latin1', on_error ignore)", "1,\xe9,2\nx,y,z\n"],
  [
    "(format binary)",
    "PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\x01\0\0\0\x01a\xff\xff\xff\xff\xff\xff",
  ],
];

function copyMessages(random: Prng): readonly Buffer[] {
  const [options, data] = random.pick(copies);
  const bytes = Buffer.from(random.chance(0.5) ? mutateText(random, data) : data, "latin1");
  const cut = random.below(bytes.length);
  const start = query(`begin; copy lines from stdin ${random.chance(0.2) ? mutateText(random, options) : options}`);
  return [
    start,
    message("d", bytes.subarray(0, cut)),
    message("d", bytes.subarray(cut)),
    message("c"),
    query("rollback"),
  ];
}

/** Keeps the framing. */
function mutateMessages(random: Prng, valid: readonly Buffer[]): readonly Buffer[] {
  const at = random.below(valid.length);
  const one = valid[at] ?? Buffer.alloc(5);
  const [type, body] = [one.toString("latin1", 0, 1), one.subarray(5)];
  const kind = random.below(10);
  if (kind === 0) return valid.toSpliced(at, 1);
  if (kind === 1) return valid.toSpliced(at, 0, random.pick(valid));
  if (kind === 2) return valid.with(at, message(random.pick("BCDEFHPQScdfp".split("")), body));
  if (kind === 3) return valid.with(at, message(type, edgeString(random), body.subarray(body.indexOf(0) + 1)));
  return valid.with(at, message(type, mutateBytes(random, body)));
}

export const messages: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const [session, replica] = [new PgClient(node), new PgClient(node, { replication: "database" })];
  await session.require(`${SCHEMA}; create publication p for table items`);
  await replica.require("CREATE_REPLICATION_SLOT s LOGICAL pgoutput NOEXPORT_SNAPSHOT");
  const send = (client: PgClient, all: readonly Buffer[]): ReturnType<PgClient["exchange"]> => {
    probe.sending(Buffer.concat(all));
    return client.exchange(...all);
  };
  return {
    run: async (random) => {
      if (random.chance(0.08)) {
        await session.run("rollback"); // a new slot waits for open transactions
        const command = random.pick(replicationCommands);
        const text = random.chance(0.6) ? mutateText(random, command) : command;
        return outcomeOf(await send(replica, [query(text), message("d", mutateBytes(random, random.pick(feedback)))]));
      }
      const exchange = new MessageGenerator(random).exchange();
      const isCopy = exchange.messages[0]?.includes("stdin") === true;
      const valid = random.chance(0.15)
        ? copyMessages(random)
        : [...exchange.messages, ...(isCopy ? exchange.copy : [])];
      if (random.chance(0.05)) {
        const bytes = mutateBytes(random, Buffer.concat(valid));
        probe.sending(bytes);
        return outcomeOf(await session.sendLast(bytes));
      }
      const responses = await send(session, random.chance(0.3) ? valid : mutateMessages(random, valid));
      const hasFailed = responses.findLast(({ type }) => type === "Z")?.body.toString() === "E";
      if (hasFailed && random.chance(0.7)) await session.run("rollback");
      return outcomeOf(responses);
    },
    check: () => checkSql(node),
    close: () => node.close(),
  };
};
