/**
 * The server side of `sql.changes()`: one call returns one page of a slot as JSON, and waits if there is none.
 *
 * feed/same-slot. A client continues only in the slot of its previous page. A new slot with the same name lacks the
 *     transactions before its creation.
 */
import { endOfCommit, type LogPosition } from "../../database/changes/log-rows.ts";
import type { FeedChanges, FeedCommit, FeedPage } from "../contract/feed-pages.ts";
import type { RowChange, TextRow } from "../contract/table-changes.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import { lsnText, parseLsn } from "../values/lsn-type.ts";
import { endLsn, issuedBefore } from "./lsn.ts";
import { slotLock, slotsOfSession } from "./session-slots.ts";
import { type FeedItem, SlotReader } from "./slot-reader.ts";

const positionText = (at: number): string =>
  lsnText(endLsn(at))
    .split("/")
    .map((half) => half.padStart(8, "0"))
    .join("/");

/** `after`: an LSN, or `next` of the previous page. The session holds the slot from its first call on. */
export async function readFeedPage(
  session: SessionContext,
  name: string,
  publications: readonly string[],
  { after, waits }: { readonly after: string; readonly waits: boolean },
): Promise<FeedPage> {
  const slots = slotsOfSession(session);
  const slot = await slots.find(name);
  const start = await parseStart(session, after);
  if (start.log !== undefined && start.log !== slot.log) throw replacedSlot(name); // feed/same-slot
  if (![...session.advisoryLocks.held].some(({ key }) => key === slotLock(slot).key)) await slots.acquire(slot);
  const reader = new SlotReader(session, slot, publications, { after: start.position, isOpen: start.isOpen });
  const items: (FeedChanges | FeedCommit)[] = [];
  const read = async (): Promise<void> => {
    for (const item of await reader.next()) {
      items.push(jsonOf(item));
      if (item.type === "changes") session.budget.spend(1_000 * item.changes.length);
      if (session.budget.isDue) await session.budget.pause();
    }
  };
  await read();
  if (waits && items.length === 0 && !reader.hasMore) {
    await waitForChanges(session, reader);
    session.check();
    await read();
  }
  const { position, isOpen } = reader.end;
  const next = `${positionText(position.at)} ${slot.log} ${position.id} ${isOpen ? "open" : "closed"}`;
  return { items, next, completed: positionText(reader.completedAt) };
}

/** Ends in time for `statement_timeout`, because a feed without changes is not an error. */
async function waitForChanges(session: SessionContext, reader: SlotReader): Promise<void> {
  const { statementMs } = session.settings.timeouts;
  const limit = new AbortController();
  const timer = statementMs > 0 ? session.services.clock.timer(statementMs / 2, () => limit.abort()) : undefined;
  try {
    await session.abortable((signal) => {
      signal.addEventListener("abort", () => limit.abort(), { once: true });
      return reader.wait(limit.signal);
    });
  } finally {
    timer?.cancel();
  }
}

async function parseStart(
  { services }: SessionContext,
  after: string,
): Promise<{ readonly position: LogPosition; readonly isOpen: boolean; readonly log: string | undefined }> {
  const [, lsn, log, id, state] = /^(\S{1,17})(?: (\w{1,64}) ([\w~]{0,64}) (open|closed))?$/.exec(after) ?? [];
  if (lsn === undefined) throw new SqlError("22023", `invalid position in a change feed: "${after.slice(0, 100)}"`);
  const at = await issuedBefore(services.transactions, parseLsn(lsn));
  return { position: id === undefined ? endOfCommit(at) : { at, id }, isOpen: state === "open", log };
}

const replacedSlot = (name: string): SqlError =>
  new SqlError("42704", `replication slot "${name}" was dropped while it was being read`, {
    detail: "The slot that now has this name lacks the changes before its creation.",
    hint: "Copy the tables again, and then read the new slot.",
  });

function jsonOf(item: FeedItem): FeedChanges | FeedCommit {
  if (item.type === "commit") return { type: "commit", position: positionText(item.at), timeMs: item.at / 1_000 };
  const { table, publishedAs, columns: positions } = item;
  const columns = positions.flatMap((at) => table.columns[at] ?? []);
  const newRow = (row: TextRow): TextRow => positions.map((at) => row[at] ?? null);
  const oldRow = (row: TextRow): TextRow => newRow(row).map((text, i) => (columns[i]?.isKey === true ? text : null));
  const changes = item.changes.map((change): RowChange => {
    if (change.type === "truncate") return change;
    if (change.type === "insert") return { type: "insert", new: newRow(change.new) };
    const old = oldRow(change.old);
    return change.type === "delete" ? { type: "delete", old } : { type: "update", old, new: newRow(change.new) };
  });
  return { type: "changes", schema: publishedAs.schema, table: publishedAs.name, columns, changes };
}
