/** The notifications that a session has received, until its listener takes them. */
import { Deferred } from "../../base/deferred.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { Notification } from "./sql-service.ts";

/** Beyond this the listener loses its session, as a slow client of the server does. */
const BYTES_MAX = 16 * 1024 * 1024;
const OVERHEAD_BYTES = 64;

export class NotificationInbox {
  #items: Notification[] = [];
  #bytes = 0;
  #failure: Error | undefined;
  #arrived: Deferred<void> | undefined;

  push({ channel, payload }: Notification): void {
    if (this.#failure !== undefined) return;
    this.#bytes += payload.length + OVERHEAD_BYTES;
    if (this.#bytes > BYTES_MAX) return this.fail(new SqlError("54000", "too many notifications are unread"));
    this.#items.push({ channel, payload });
    this.#arrived?.resolve();
  }

  /** A listening session runs no statements, so a warning means that its node has missed some (notify/no-loss). */
  notice(severity: string | undefined, message: string | undefined): void {
    if (severity === "WARNING") this.fail(new SqlError("01000", message ?? ""));
  }

  fail(error: Error): void {
    this.#failure ??= error;
    this.#arrived?.resolve();
  }

  /** Waits for at least one notification. Those that arrived before a failure come first. */
  async take(): Promise<readonly Notification[]> {
    if (this.#items.length === 0 && this.#failure === undefined) await (this.#arrived = new Deferred()).promise;
    const items = this.#items;
    if (items.length === 0 && this.#failure !== undefined) throw this.#failure;
    [this.#items, this.#bytes] = [[], 0];
    return items;
  }
}
