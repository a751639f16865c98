/**
 * Parses the commands of the replication protocol. A replication connection also accepts SQL.
 * Source  PostgreSQL's documentation, section 55.4.
 */
import type { NewSlot } from "../../sql/contract/replication.ts";
import { notSupported, SqlError } from "../../sql/sql-error.ts";
import { parseLsn } from "../../sql/values/lsn-type.ts";
import { booleanOf } from "../../sql/values/number-types.ts";

type Options = readonly (readonly [name: string, value: string])[];

export type ReplicationCommand =
  | { readonly type: "identify" }
  | { readonly type: "create-slot"; readonly slot: NewSlot; readonly exportsSnapshot: boolean }
  | { readonly type: "drop-slot"; readonly slot: string; readonly waits: boolean }
  | { readonly type: "start"; readonly slot: string; readonly lsn: bigint; readonly options: Options };

const COMMAND =
  /^\s*(IDENTIFY_SYSTEM|(?:CREATE|DROP|READ)_REPLICATION_SLOT|START_REPLICATION|TIMELINE_HISTORY|BASE_BACKUP)\b/i;
const COMMAND_LENGTH_MAX = 32 * 1024;
const TOKEN = /\s*('(?:[^']|'')*'|"(?:[^"]|"")*"|[(),;]|[^\s(),;'"]+)/gy;

/** Returns undefined for SQL. Fails with 42601 or 0A000. */
export function parseReplicationCommand(text: string): ReplicationCommand | undefined {
  const name = COMMAND.exec(text)?.[1]?.toUpperCase();
  if (name === undefined) return undefined;
  const tokens = new Tokens(text);
  tokens.value();
  const command = commandOf(name, tokens);
  tokens.accept(";");
  if (!tokens.isDone) throw syntaxError();
  return command;
}

function commandOf(name: string, tokens: Tokens): ReplicationCommand {
  if (name === "IDENTIFY_SYSTEM") return { type: "identify" };
  if (name === "DROP_REPLICATION_SLOT")
    return { type: "drop-slot", slot: tokens.value(), waits: tokens.accept("wait") };
  if (name === "CREATE_REPLICATION_SLOT") return createSlot(tokens);
  const slot = name === "START_REPLICATION" && tokens.accept("slot") ? tokens.value() : undefined;
  if (slot === undefined || !tokens.accept("logical")) throw physicalReplication();
  return { type: "start", slot, lsn: parseLsn(tokens.value()), options: tokens.options() };
}

/** The keywords of servers before version 15. */
const oldOptions: Readonly<Record<string, Options[number]>> = {
  export_snapshot: ["snapshot", "export"],
  noexport_snapshot: ["snapshot", "nothing"],
  use_snapshot: ["snapshot", "use"],
  two_phase: ["two_phase", "true"],
};

function createSlot(tokens: Tokens): ReplicationCommand {
  const [name, isTemporary] = [tokens.value(), tokens.accept("temporary")];
  if (!tokens.accept("logical")) throw tokens.accept("physical") ? physicalReplication() : syntaxError();
  const plugin = tokens.value();
  const options = [...tokens.options()];
  for (const [keyword, option] of Object.entries(oldOptions)) if (tokens.accept(keyword)) options.push(option);
  if (new Map(options).size < options.length) throw new SqlError("42601", "conflicting or redundant options");
  let snapshot = "export";
  for (const [option, value] of options) {
    if (option === "snapshot" && ["export", "use", "nothing"].includes(value)) snapshot = value;
    else if (option === "failover" && booleanOf(value) !== undefined)
      continue; // every node serves every slot
    else if (option !== "two_phase" || booleanOf(value) === undefined)
      throw new SqlError("22023", `unrecognized option or value for CREATE_REPLICATION_SLOT: ${option} "${value}"`);
    else if (booleanOf(value) === true) throw notSupported("a slot for two-phase commit");
  }
  const slot = { name, plugin, isTemporary, usesSnapshot: snapshot === "use" };
  return { type: "create-slot", slot, exportsSnapshot: snapshot === "export" };
}

class Tokens {
  readonly #tokens: readonly string[];
  #at = 0;

  constructor(text: string) {
    const matches = text.length > COMMAND_LENGTH_MAX ? [] : [...text.trimEnd().matchAll(TOKEN)];
    if (matches.reduce((sum, [all]) => sum + all.length, 0) !== text.trimEnd().length) throw syntaxError();
    this.#tokens = matches.map(([, token = ""]) => token);
  }

  get isDone(): boolean {
    return this.#at === this.#tokens.length;
  }

  accept(keyword: string): boolean {
    const isNext = this.#tokens[this.#at]?.toLowerCase() === keyword;
    if (isNext) this.#at++;
    return isNext;
  }

  /** An identifier or a string. */
  value(): string {
    const token = this.#tokens[this.#at++];
    if (token === undefined || /^[(),;]$/.test(token)) throw syntaxError();
    const quote = token.charAt(0);
    return quote === '"' || quote === "'" ? token.slice(1, -1).replaceAll(quote + quote, quote) : token.toLowerCase();
  }

  /** An optional list in parentheses. An option without a value is on. */
  options(): Options {
    const options: Options[number][] = [];
    if (!this.accept("(")) return options;
    do options.push([this.value(), /^[,)]$/.test(this.#tokens[this.#at] ?? "") ? "true" : this.value()]);
    while (this.accept(","));
    if (!this.accept(")")) throw syntaxError();
    return options;
  }
}

const syntaxError = (): SqlError => new SqlError("42601", "syntax error in a replication command");

export const physicalReplication = (): SqlError =>
  notSupported("physical replication", { hint: "Use logical replication, with replication=database." });
