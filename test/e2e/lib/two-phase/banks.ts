/** A real PostgreSQL and a real MariaDB, each with a table of accounts, and the faults that tests inject into them. */
import type { Socket } from "node:net";
import mysql from "mysql2/promise";
import pg from "pg";
import { PostgresServer, postgresBinDirectory } from "../../../../src/host/postgres/testing/postgres-server.ts";
import { hasMariadb, startMariadb } from "../../../../src/saga/participant/testing/mariadb-server.ts";
import {
  mysqlResource,
  postgresResource,
  type Resource,
  type SqlResourceOptions,
} from "../../../../src/two-phase-commit.ts";
import type { Need } from "../faults/machine.ts";

export const bankNeeds: readonly Need[] = [
  { name: "PostgreSQL 17", isMet: () => postgresBinDirectory !== undefined },
  { name: "MariaDB (Debian: mariadb-server-core)", isMet: () => hasMariadb },
];

export const bankNames = ["postgres", "mariadb"] as const;
export type BankName = (typeof bankNames)[number];

/** What the clients of both drivers have in common. */
export interface Client {
  query(text: string): Promise<unknown>;
}

/** A resource on a pool of its own. */
export interface Link extends AsyncDisposable {
  readonly resource: Resource<Client>;
  /** Called before each statement is sent. */
  onStatement: (text: string, socket: Socket) => void;
  /** Runs a statement on the pool, outside any branch. */
  query(text: string): Promise<readonly (readonly unknown[])[]>;
}

interface LinkOptions extends SqlResourceOptions {
  readonly connections?: number;
}

export function link(url: string, { connections = 10, ...options }: LinkOptions = {}): Link {
  let ended: Promise<void> | undefined;
  const pool = url.startsWith("postgres")
    ? new pg.Pool({ connectionString: url, max: connections })
    : mysql.createPool({ uri: url, connectionLimit: connections });
  const made: Link = {
    resource: pool instanceof pg.Pool ? postgresResource(pool, options) : mysqlResource(pool, options),
    onStatement: () => undefined,
    query: async (text) =>
      pool instanceof pg.Pool
        ? (await pool.query({ text, rowMode: "array" })).rows
        : ((await pool.query({ sql: text, rowsAsArray: true }))[0] as unknown[][]),
    [Symbol.asyncDispose]: () => (ended ??= pool.end().catch(() => undefined)),
  };
  const spy = (client: object, socket: unknown): void => {
    const query = Reflect.get(client, "query") as (...args: readonly unknown[]) => unknown;
    Reflect.set(client, "query", (first: string | { text?: string; sql?: string }, ...rest: readonly unknown[]) => {
      made.onStatement(typeof first === "string" ? first : (first.text ?? first.sql ?? ""), socket as Socket);
      return query.call(client, first, ...rest);
    });
  };
  if (pool instanceof pg.Pool) pool.on("connect", (client) => spy(client, (client as pg.Client).connection.stream));
  else pool.on("connection", (connection) => spy(connection, Reflect.get(connection, "stream")));
  return made;
}

export interface Bank {
  readonly url: string;
  /** Runs a statement on a connection of the test. */
  query(text: string): Promise<readonly (readonly unknown[])[]>;
  /** The xids of the prepared branches. */
  prepared(): Promise<readonly string[]>;
  /** Undefined: the account is locked, or the server is down. */
  balance(account: number): Promise<number | undefined>;
  /** Ends every session of the applications. */
  terminate(): Promise<void>;
  kill(): Promise<void>;
  start(): Promise<void>;
  pause(): Promise<void>;
  resume(): void;
}

export interface Banks extends Readonly<Record<BankName, Bank>>, AsyncDisposable {
  readonly postgresServer: PostgresServer;
  /** The id of an account that no test has used. Its balance is 0 in both banks. */
  newAccount(): number;
}

const ACCOUNTS = 200;

export async function startBanks(): Promise<Banks> {
  const [mariadbServer, postgresServer] = await Promise.all([
    startMariadb("bank"),
    PostgresServer.start({ settings: { max_prepared_transactions: 50 } }),
  ]);
  const [first, second] = [link(postgresServer.url, { connections: 1 }), link(mariadbServer.url, { connections: 1 })];
  const postgres: Bank = {
    ...queriesOf(first, "select gid from pg_prepared_xacts"),
    url: postgresServer.url,
    terminate: async () => {
      await first.query(`select pg_terminate_backend(pid, 60000) from pg_stat_activity
        where backend_type = 'client backend' and pid <> pg_backend_pid()`);
    },
    kill: () => postgresServer.kill(),
    start: () => postgresServer.start(),
    pause: async () => postgresServer.pause(),
    resume: () => postgresServer.resume(),
  };
  const mariadb: Bank = {
    ...mariadbServer,
    ...queriesOf(second, "xa recover"),
    terminate: async () => {
      const others = "select id from information_schema.processlist where db = 'bank' and id <> connection_id()";
      for (const [id] of await second.query(others)) await second.query(`kill ${Number(id)}`).catch(() => undefined);
    },
  };
  const rows = Array.from({ length: ACCOUNTS }, (_, id) => `(${id}, 0)`).join(", ");
  for (const bank of [postgres, mariadb]) {
    await bank.query("create table accounts (id int primary key, balance int not null)");
    await bank.query(`insert into accounts values ${rows}`);
  }
  let accounts = 0;
  return {
    postgres,
    mariadb,
    postgresServer,
    newAccount: () => accounts++,
    [Symbol.asyncDispose]: async () => {
      mariadbServer.stop();
      await postgresServer.close();
      for (const each of [first, second]) await each[Symbol.asyncDispose]();
    },
  };
}

function queriesOf(own: Link, listing: string): Pick<Bank, "query" | "prepared" | "balance"> {
  return {
    query: (text) => own.query(text),
    prepared: async () => (await own.query(listing)).map((row) => String(row.at(-1))),
    balance: (account) =>
      own.query(`select balance from accounts where id = ${account} for update nowait`).then(
        (rows) => Number(rows[0]?.[0]),
        () => undefined,
      ),
  };
}

export const deposit = (account: number): string => `update accounts set balance = balance + 1 where id = ${account}`;

type Step = "prepare" | "commit" | "commitOnePhase";

/** Returns a resource whose calls of one method pass through `around`. */
export function intercepted<C>(
  resource: Resource<C>,
  step: Step,
  around: (call: () => Promise<unknown>, xid: string) => Promise<unknown>,
): Resource<C> {
  return new Proxy(resource, {
    get(target, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      const call = (...args: readonly unknown[]): Promise<unknown> => Reflect.apply(member, target, args) as never;
      return name === step ? (xid: string, options: unknown) => around(() => call(xid, options), xid) : call;
    },
  });
}
