/** The replication slots and the publication on the source. */
import { setTimeout as sleep } from "node:timers/promises";
import { quotedName } from "../sql/functions/quote.ts";
import { parseLsn } from "../sql/values/lsn-type.ts";
import { ImportError, START_AGAIN } from "./import-error.ts";
import type { SourceLink } from "./source-link.ts";

export interface Snapshot {
  /** Valid until the next statement of the connection that has exported it. */
  readonly name: string;
  /** It contains exactly the transactions whose commit record starts before this LSN. */
  readonly lsn: string;
}

/** Needs a replication connection. Waits for the transactions that are writing on the source. */
export async function createSlot(link: SourceLink, slot: string, isTemporary = false): Promise<Snapshot> {
  const command = `CREATE_REPLICATION_SLOT ${quotedName(slot)}${isTemporary ? " TEMPORARY" : ""}`;
  const [[, lsn, name] = []] = await link.rows(`${command} LOGICAL pgoutput EXPORT_SNAPSHOT`);
  return { name: name ?? "", lsn: lsn ?? "" };
}

/** Ends the process that uses the slot, which may still serve a node that has crashed. */
export async function releaseSlot(link: SourceLink, slot: string): Promise<void> {
  const terminate = "select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1 and active";
  for (let tries = 0; tries < 100 && (await link.rows(terminate, [slot])).length > 0; tries++) await sleep(20);
}

export async function dropSlot(link: SourceLink, slot: string): Promise<void> {
  await releaseSlot(link, slot);
  await link.rows("select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1", [slot]);
}

/** Fails unless the slot still has all changes after `lsn`. */
export async function checkSlot(link: SourceLink, slot: string, lsn: string): Promise<void> {
  const query = "select wal_status, confirmed_flush_lsn from pg_replication_slots where slot_name = $1";
  const [[status, confirmed] = []] = await link.rows(query, [slot]);
  const lost = (reason: string, next = START_AGAIN): ImportError =>
    new ImportError(`The replication slot ${slot} on the source ${reason}, so changes are missing here`, next);
  if (status === undefined) throw lost("no longer exists");
  if (status === "lost") throw lost("has lost its WAL", `raise max_slot_wal_keep_size there, ${START_AGAIN}`);
  if (parseLsn(confirmed ?? lsn) > parseLsn(lsn)) throw lost("was advanced by another client");
}
