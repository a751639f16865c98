/** The notifications of a transaction, each channel and payload once, in the order of their first NOTIFY. */

export interface Notification {
  readonly channel: string;
  readonly payload: string;
}

const keyOf = ({ channel, payload }: Notification): string => `${channel}\0${payload}`;

/**
 * A savepoint keeps an instance, so adding returns a new one. All instances of a transaction share one list and differ
 * in its length. Adding to an earlier instance discards the later ones, as ROLLBACK TO does.
 */
export class PendingNotifications {
  static readonly none: PendingNotifications = new PendingNotifications([], new Set());
  readonly length: number;
  readonly #list: Notification[];
  readonly #keys: Set<string>;

  private constructor(list: Notification[], keys: Set<string>) {
    this.length = list.length;
    this.#list = list;
    this.#keys = keys;
  }

  /** Returns this instance if it has the notification already. */
  with(notification: Notification): PendingNotifications {
    const [list, keys] = this.length === 0 ? [[], new Set<string>()] : [this.#list, this.#keys];
    for (const discarded of list.splice(this.length)) keys.delete(keyOf(discarded));
    const key = keyOf(notification);
    if (keys.has(key)) return this;
    keys.add(key);
    list.push(notification);
    return new PendingNotifications(list, keys);
  }

  all(): readonly Notification[] {
    return this.#list.slice(0, this.length);
  }
}
