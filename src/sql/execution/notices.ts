/** Notices and notifications that statements send to clients in addition to results. */
import { utf8 } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";
import { SqlError } from "../sql-error.ts";
import type { ResultColumn, SqlNotice } from "../values/sql-row.ts";
import { textType } from "../values/text-types.ts";
import type { SessionContext } from "./session-context.ts";

export function warn(
  session: SessionContext,
  sqlState: string,
  message: string,
  severity: SqlNotice["severity"] = "WARNING",
): void {
  sendNotice(session, { severity, sqlState, message });
}

const levels = ["debug", "log", "notice", "warning", "error", "info"];

/** Sends a notice unless `client_min_messages` suppresses it. */
export function sendNotice({ runner, settings }: SessionContext, notice: SqlNotice): void {
  const minLevel = settings.get("client_min_messages");
  const rankOf = (level: string): number => levels.findIndex((it) => level.toLowerCase().startsWith(it));
  if (rankOf(notice.severity) >= rankOf(minLevel)) runner.notices.send(notice);
}

/** Logs a bug. The statement's writes have not left its session, so it fails alone and the node keeps running. */
export function internalError({ services }: SessionContext, error: unknown): SqlError {
  const why = error instanceof Error ? (error.stack ?? error.message) : String(error);
  services.observer.observe({ type: "sql-statement-broken", level: "error", why });
  return new SqlError("XX000", `internal error: ${messageOf(error)}`, {
    hint: "This is a bug in Althing. The statement has changed nothing.",
    cause: error,
  });
}

/** A text column for the result of a utility statement. */
export function textColumn(name: string): ResultColumn {
  return { name, type: textType, typmod: -1, tableOid: 0, columnNumber: 0 };
}

/** Exclusive limits, as in PostgreSQL: the maximum lengths are one byte less. */
const PAYLOAD_BYTES = 8_000;
const CHANNEL_BYTES = 64;
/** The approximate memory of a notification, without its two copies of the strings. */
const NOTIFICATION_BYTES = 150;

/** Queues a notification for the commit, deduplicated by channel and payload. */
export function queueNotification(session: SessionContext, channel: string, payload: string): void {
  if (channel === "") throw new SqlError("22023", "channel name cannot be empty");
  if (utf8(channel).length >= CHANNEL_BYTES) throw new SqlError("22023", "channel name too long");
  if (utf8(payload).length >= PAYLOAD_BYTES) throw new SqlError("22023", "payload string too long");
  const block = session.begin();
  const notifications = block.state.notifications.with({ channel, payload });
  if (notifications === block.state.notifications) return;
  block.transaction.hold(NOTIFICATION_BYTES + 4 * (channel.length + payload.length));
  block.state = { ...block.state, notifications };
}
