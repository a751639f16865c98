/** The tablets' logs as a table. Entry contents are decoded from the replication messages. */
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { decodeParts } from "../../src/group/batch.ts";
import type { AlthingNode } from "../../src/node/node.ts";
import { decodeCommand } from "../../src/txn/tablet/tablet-command-codec.ts";
import type { Cell, Table } from "./system.ts";

const ENTRIES_SHOWN = 5;
const NOTE =
  "The latest entries of each tablet's log, colored by term. A dashed border marks an uncommitted entry. Hover over an entry to see which nodes have it.";

interface Entry {
  readonly term: number;
  readonly text: string;
}

export class TabletLogs {
  /** By tablet and index. */
  readonly #entries = new Map<string, Entry>();

  record(tablet: number, records: readonly LogRecord[]): void {
    for (const record of records)
      this.#entries.set(`${tablet}/${record.index}`, { term: record.term, text: textOf(record) });
  }

  /** `nodes` are the running nodes. `heads` are the row labels in key order, by default 1, 2, 3 and so on. */
  table(nodes: readonly AlthingNode[], heads: readonly string[] = []): Table {
    const maps = nodes.map(({ keyspace }) => keyspace?.descriptors ?? []);
    const newest = maps.reduce((longest, one) => (one.length > longest.length ? one : longest), []);
    const replicas = nodes.flatMap(({ keyspace }) => [...(keyspace?.replicas ?? [])]);
    const rows = newest.map(({ tablet }, i) => {
      const logs = replicas.flatMap((replica) => (replica.tablet === tablet ? [replica.group.status()] : []));
      const last = Math.max(0, ...logs.map((log) => log.last));
      const cells: Cell[] = [];
      for (let index = Math.max(1, last - ENTRIES_SHOWN + 1); index <= last; index++) {
        const { term = 0, text = "" } = this.#entries.get(`${tablet}/${index}`) ?? {};
        const holders = logs.flatMap((log) => (log.last >= index ? [`n${log.nodeId}`] : []));
        const isOpen = logs.every(({ commit }) => commit < index);
        cells.push({
          text: `${index} ${text}`.trim(),
          shade: term,
          isOpen,
          title: `Entry ${index} is on ${holders.join(", ")}`,
        });
      }
      return { head: heads[i] ?? `${i + 1}`, isOff: logs.length === 0, cells };
    });
    return { title: "Logs", note: NOTE, rows };
  }
}

/** Returns the command types in an entry, or an empty string for an internal entry. */
function textOf({ kind, body }: LogRecord): string {
  if (kind !== RecordKind.command) return "";
  const commands = [...decodeParts(body)].flatMap((part) => (part.type === "commands" ? part.commands : []));
  const types = commands.map((bytes) => decodeCommand(bytes).type.replace(/^(?:one-phase-)?commit$/, "write"));
  return [...new Set(types)].join(", ");
}
