/** Calendar arithmetic for schedules. The host handles months, time zones and clock changes. */
export interface Calendar {
  /**
   * The next time after `afterMs` at which the cron pattern is due; undefined: never. Fails with AlthingError
   * REQUEST_INVALID.
   */
  next(pattern: string, timeZone: string, afterMs: number): number | undefined;
  /** Formats a time for display and for run ids: `2026-12-24T08:00:00Z`. */
  textOf(ms: number): string;
}
