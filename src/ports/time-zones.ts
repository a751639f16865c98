/** The time zone database. `host/` uses that of the JavaScript engine, `sim/` has a few zones. */
export interface TimeZones {
  /** The zone's own spelling of a name, matched case-insensitively; undefined: there is no such zone. */
  nameOf(text: string): string | undefined;
  /** The names in the time zone database, including aliases. */
  names(): readonly string[];
  /** The offset of a zone at an instant. The zone is a result of `nameOf`. */
  at(zone: string, unixSeconds: number): ZoneOffset;
}

export interface ZoneOffset {
  /** Seconds that local time is ahead of UTC; negative in America. */
  readonly eastSeconds: number;
  /** `CET`, or `+03` where a zone has no letters. */
  readonly abbreviation: string;
}
