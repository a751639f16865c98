/**
 * Functions that depend on the session: sequences, settings, locks and system information.
 * Source  chapter 9 of PostgreSQL's documentation: sections 9.17, 9.26 and 9.27.
 */

import { sleep } from "../../ports/clock.ts";
import type { Privilege } from "../catalog/acl.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Column, Oid, Sequence } from "../catalog/relation.ts";
import { isTemporary } from "../catalog/relation.ts";
import { searchPathIn } from "../catalog/temporary-objects.ts";
import { similarityThreshold } from "../extensions/pg-trgm.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { andThen } from "../maybe-promise.ts";
import type { Execution, SessionFunction } from "../query/query-plan.ts";
import { SLOT_LOCKS } from "../services/advisory-locks.ts";
import type { Sequences } from "../services/sequence-values.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { serverVersion } from "../state/setting-definitions.ts";
import { float4Type } from "../values/number-types.ts";
import { type Interval, SqlArray, type SqlValue } from "../values/sql-value.ts";
import { typeOf } from "./althing-function.ts";
import { signalSession } from "./cluster-activity.ts";
import { crypt } from "./crypt-function.ts";
import { queueNotification, warn } from "./notices.ts";
import { stateOfSeed } from "./seeded-random.ts";
import type { SessionExecution } from "./session-context.ts";
import { checkWritable } from "./statement-permissions.ts";
import { changeSetting, formatSetting, resetSetting } from "./transaction-settings.ts";

/** The cast is safe: the session creates every execution. */
const own = (execution: Execution): SessionExecution => execution as SessionExecution;

/** Converts a text, name or numeric argument to a string. */
const textOf = (value: SqlValue | undefined): string =>
  typeof value === "string" || typeof value === "number" ? String(value) : "";

type Evaluate = (execution: SessionExecution, ...args: readonly SqlValue[]) => SqlValue | Promise<SqlValue>;

const SIDE_EFFECTS =
  /^(nextval|setval|setseed|set_config|pg_notify|pg_sleep\w*|pg_(cancel|terminate)_backend)$|_advisory_/;

function define(signature: string, resultType: string, evaluate: Evaluate, isStrict = true): SessionFunction {
  const [, name = "", list = ""] = /^(\w+)\((.*)\)$/.exec(signature) ?? [];
  return {
    name,
    argumentTypes: list === "" ? [] : list.split(",").map((argument) => typeOf(argument)),
    resultType: typeOf(resultType),
    isStrict,
    hasSideEffects: SIDE_EFFECTS.test(name),
    readsSequence: name === "currval" || name === "lastval",
    evaluate: (execution, ...args) => evaluate(own(execution), ...args),
  };
}

/** How the client has proven its name. A token counts as a password that is sent as it is. */
function systemUser({ owner: { permissions } }: SessionExecution): string | null {
  if (permissions?.client !== "user") return null;
  const { credential, user } = permissions.principal;
  const method =
    credential.type === "certificate" ? "cert" : credential.type === "password" ? "scram-sha-256" : "password";
  return `${method}:${user}`;
}

function sequenceOf({ catalog }: SessionExecution, oid: SqlValue): Sequence {
  const relation = catalog.relationOf(Number(oid));
  if (relation?.kind === "sequence") return relation;
  throw new SqlError("42809", `"${relation?.name ?? textOf(oid)}" is not a sequence`);
}

/** Needs one of the privileges. Call it after the catalog has been verified, or a recent GRANT might be missed. */
function checkSequence({ owner }: SessionExecution, sequence: Sequence, first: Privilege, other = first): void {
  const { authority } = owner.roles;
  if (!authority.has(sequence, other)) authority.require(sequence, first);
}

const sequencesOf = ({ sequences, owner }: SessionExecution): Sequences => sequences ?? owner.services.sequences;

function nextValue(execution: SessionExecution, oid: SqlValue): SqlValue | Promise<SqlValue> {
  const sequence = sequenceOf(execution, oid);
  if (!isTemporary(sequence)) checkWritable(execution.owner, execution.block, "nextval()");
  // Another node may have given the sequence a new storage with RESTART. Values from the old storage would eventually
  // repeat (sequence/unique-values).
  return andThen(execution.checked.check(), () => {
    checkSequence(execution, sequence, "U", "w");
    return execution.session.drawValue(sequence, execution.sequences);
  });
}

async function setValue(
  execution: SessionExecution,
  oid: SqlValue,
  value: SqlValue,
  isCalled: boolean,
): Promise<SqlValue> {
  const sequence = sequenceOf(execution, oid);
  if (!isTemporary(sequence)) checkWritable(execution.owner, execution.block, "setval()");
  await execution.checked.check();
  checkSequence(execution, sequence, "w");
  await execution.session.lockSequence(sequence);
  await sequencesOf(execution).set(sequence, value as bigint, isCalled);
  if (isCalled) execution.owner.sequenceValues.set(sequence.oid, value as bigint);
  return value;
}

async function stateOf(execution: SessionExecution, oid: SqlValue): ReturnType<Sequences["state"]> {
  const sequence = sequenceOf(execution, oid);
  await execution.checked.check();
  checkSequence(execution, sequence, "r");
  return await sequencesOf(execution).state(sequence);
}

function currentValue(execution: SessionExecution, oid: SqlValue): SqlValue {
  const sequence = sequenceOf(execution, oid);
  checkSequence(execution, sequence, "U", "r");
  const value = execution.owner.sequenceValues.get(sequence.oid);
  if (value !== undefined) return value;
  throw new SqlError("55000", `currval of sequence "${sequence.name}" is not yet defined in this session`);
}

function lastValue(execution: SessionExecution): SqlValue {
  const { owner, catalog, block } = execution;
  const { lastSequence } = owner.sequenceValues;
  const value = owner.sequenceValues.get(lastSequence);
  // A function of this statement may have created the sequence.
  const sequence =
    catalog.relationOf(lastSequence) ?? owner.runner.setup.newestCatalog(block)?.relationOf(lastSequence);
  if (value === undefined || sequence?.kind !== "sequence")
    throw new SqlError("55000", "lastval is not yet defined in this session");
  checkSequence(execution, sequence, "U", "r");
  return value;
}

function setting({ owner }: SessionExecution, name: SqlValue, isOptional: boolean): SqlValue {
  try {
    return formatSetting(owner, textOf(name));
  } catch (error) {
    if (isOptional && hasState(error, "42704")) return null;
    throw error;
  }
}

function setSetting({ owner }: SessionExecution, name: SqlValue, value: SqlValue, isLocal: SqlValue): SqlValue {
  if (name === null) throw new SqlError("22004", "SET requires parameter name");
  if (value === null) resetSetting(owner, textOf(name), isLocal === true);
  else changeSetting(owner, textOf(name), textOf(value), isLocal === true);
  return formatSetting(owner, textOf(name));
}

/** Returns the schemas of the search path that exist. */
function schemas({ owner, catalog }: SessionExecution, hasSystem: boolean): readonly string[] {
  const path = owner.roles.authority.usablePath(catalog, owner.roles.path);
  const found = path.filter((name) => name === "pg_catalog" || catalog.schema(name) !== undefined);
  if (!hasSystem) return found;
  return searchPathIn(catalog, found.includes("pg_catalog") ? found : ["pg_catalog", ...found]);
}

const DAY_MS = 86_400_000;

async function sleepFor({ owner, check }: SessionExecution, ms: number): Promise<string> {
  const { clock } = owner.services;
  const untilMs = clock.monotonicMs() + ms;
  for (let remaining = ms; remaining > 0; remaining = untilMs - clock.monotonicMs()) {
    await sleep(clock, Math.min(remaining, 50));
    check?.();
  }
  return "";
}

const transactionNumber = ({ block, owner }: SessionExecution): bigint =>
  (block.number ??= owner.services.transactionNumbers.next());

/** `pg_advisory_lock`, `pg_try_advisory_xact_lock_shared`, …: each for one 64-bit key and for two 32-bit keys. */
function advisoryFunctions(): readonly SessionFunction[] {
  const found: SessionFunction[] = [];
  const keyOf = (args: readonly SqlValue[]): string => args.map(String).join(",");
  for (const list of ["int8", "int4,int4"]) {
    for (const isShared of [false, true]) {
      const end = isShared ? "_shared" : "";
      for (const waits of [true, false]) {
        const start = waits ? "pg_" : "pg_try_";
        const result = waits ? "void" : "bool";
        for (const kind of ["", "_xact"]) {
          found.push(
            define(`${start}advisory${kind}_lock${end}(${list})`, result, async ({ owner, block }, ...args) => {
              const lock = { key: keyOf(args), isShared };
              const isAcquired = await owner.advisoryLocks.acquire(lock, waits, kind === "" ? undefined : block);
              if (isAcquired && owner.runner.routines.isRunning) await owner.runner.setup.loadNewest();
              return waits ? "" : isAcquired;
            }),
          );
        }
      }
      found.push(
        define(`pg_advisory_unlock${end}(${list})`, "bool", ({ owner }, ...args) => {
          if (owner.advisoryLocks.release({ key: keyOf(args), isShared })) return true;
          const kind = isShared ? "ShareLock" : "ExclusiveLock";
          warn(owner, "01000", `you don't own a lock of type ${kind}`);
          return false;
        }),
      );
    }
  }
  return found;
}

const all: readonly SessionFunction[] = [
  define("nextval(regclass)", "int8", nextValue),
  define("currval(regclass)", "int8", currentValue),
  define("althing_sequence_value(oid)", "int8", async (execution, oid) => (await stateOf(execution, oid)).last),
  define("althing_sequence_is_called(oid)", "bool", async (execution, oid) => (await stateOf(execution, oid)).isCalled),
  define("lastval()", "int8", lastValue),
  define("setseed(float8)", "void", ({ owner }, seed) => {
    owner.randomState = stateOfSeed(Number(seed));
    return "";
  }),
  define("setval(regclass,int8)", "int8", (execution, oid, value) => setValue(execution, oid, value, true)),
  define("setval(regclass,int8,bool)", "int8", (execution, oid, value, isCalled) =>
    setValue(execution, oid, value, isCalled === true),
  ),
  define("current_setting(text)", "text", (execution, name) => setting(execution, name, false)),
  define("current_setting(text,bool)", "text", (execution, name, isOptional) =>
    setting(execution, name, isOptional === true),
  ),
  define("set_config(text,text,bool)", "text", setSetting, false),
  define("pg_trigger_depth()", "int4", ({ owner }) => owner.runner.routines.triggerDepth),
  define("current_query()", "text", ({ owner }) => owner.activity.wholeQuery),
  define("pg_backend_pid()", "int4", ({ owner }) => owner.processId),
  define("version()", "text", () => `PostgreSQL ${serverVersion} (Althing)`),
  define("session_user()", "name", ({ owner }) => owner.roles.sessionUser),
  { ...define("system_user()", "text", systemUser), isNewer: true },
  define("getpgusername()", "name", ({ owner }) => owner.user),
  ...["current_user", "user", "current_role"].map((name) => define(`${name}()`, "name", ({ owner }) => owner.user)),
  ...["current_database", "current_catalog"].map((name) =>
    define(`${name}()`, "name", ({ owner }) => owner.database.name),
  ),
  define("current_schema()", "name", (execution) => schemas(execution, false)[0] ?? null),
  define(
    "current_schemas(bool)",
    "name[]",
    (execution, hasSystem) => new SqlArray(schemas(execution, hasSystem === true)),
  ),
  define("pg_client_encoding()", "name", ({ owner }) => owner.settings.get("client_encoding")),
  define("getdatabaseencoding()", "name", () => "UTF8"),
  define("pg_is_in_recovery()", "bool", () => false),
  define(
    "pg_notify(text,text)",
    "void",
    ({ owner }, channel, payload) => {
      owner.roles.requireClass("write", owner.database.name);
      queueNotification(owner, textOf(channel), textOf(payload));
      return "";
    },
    false,
  ),
  define("pg_sleep(float8)", "void", (execution, seconds) => sleepFor(execution, Number(seconds) * 1_000)),
  define("pg_sleep_for(interval)", "void", (execution, interval) => {
    const { months, days, micros } = interval as Interval; // as the signature says
    return sleepFor(execution, (months * 30 + days) * DAY_MS + Number(micros) / 1_000);
  }),
  define("pg_sleep_until(timestamptz)", "void", (execution, at) =>
    sleepFor(execution, Number((at as bigint) - execution.environment.clock()) / 1_000),
  ),
  define("pg_cancel_backend(int4)", "bool", ({ owner }, id) => signalSession(owner, Number(id), "cancel")),
  define("pg_terminate_backend(int4)", "bool", ({ owner }, id) => signalSession(owner, Number(id), "terminate")),
  // A session has ended when its node responds, so there is nothing more to wait for.
  define("pg_terminate_backend(int4,int8)", "bool", ({ owner }, id, timeoutMs) => {
    if (Number(timeoutMs) < 0) throw new SqlError("22003", '"timeout" must not be negative');
    return signalSession(owner, Number(id), "terminate");
  }),
  define("txid_current()", "int8", transactionNumber),
  define("txid_current_if_assigned()", "int8", (execution) =>
    execution.block.hasEffects || execution.block.number !== undefined ? transactionNumber(execution) : null,
  ),
  define("pg_get_serial_sequence(text,text)", "text", ({ environment, catalog }, tableName, columnName) => {
    const oid = environment.names.oidOf("regclass", textOf(tableName));
    if (oid === undefined) throw new SqlError("42P01", `relation "${textOf(tableName)}" does not exist`);
    const table = catalog.relationOf(oid);
    if (table === undefined || table.kind === "sequence") return null; // tools ask for every column of `pg_attribute`
    const columns: readonly Pick<Column, "name" | "number" | "identity" | "sequence">[] = table.columns;
    const column = columns.find(({ name }) => name === columnName);
    if (column === undefined)
      throw new SqlError("42703", `column "${textOf(columnName)}" of relation "${table.name}" does not exist`);
    const sequence =
      column.identity === undefined
        ? ownedSequence(catalog, table.oid, column.number)
        : catalog.relationOf(column.sequence ?? 0);
    if (sequence === undefined) return null;
    return [catalog.objectOf(sequence.schema)?.name ?? "public", sequence.name].map(quoteIdentifier).join(".");
  }),
  {
    ...define("crypt(text,text)", "text", (execution, text, salt) => crypt(execution, textOf(text), textOf(salt))),
    extension: "pgcrypto",
  },
  {
    ...define("set_limit(float4)", "float4", (execution, limit) => {
      setSetting(execution, similarityThreshold.name, float4Type.textOf(limit, execution.environment), false);
      return limit;
    }),
    extension: "pg_trgm",
  },
  ...advisoryFunctions(),
  define("pg_advisory_unlock_all()", "void", ({ owner }) => {
    owner.advisoryLocks.releaseAll(({ key }) => key.startsWith(SLOT_LOCKS));
    return "";
  }),
];

export const sessionFunctions: ReadonlyMap<string, readonly SessionFunction[]> = Map.groupBy(all, ({ name }) => name);

/** Cached, because tools ask for every column of the catalog. */
const ownedSequences = new WeakMap<Catalog, ReadonlyMap<Oid | undefined, readonly Sequence[]>>();

/** The oldest sequence that the column owns, as a serial column or through OWNED BY. */
function ownedSequence(catalog: Catalog, table: Oid, column: number): Sequence | undefined {
  let byTable = ownedSequences.get(catalog);
  if (byTable === undefined) {
    const sequences = [...catalog.objects()].filter((it) => it.kind === "sequence").sort((a, b) => a.oid - b.oid);
    ownedSequences.set(catalog, (byTable = Map.groupBy(sequences, ({ ownedBy }) => ownedBy?.table)));
  }
  return byTable.get(table)?.find(({ ownedBy }) => ownedBy?.column === column);
}
