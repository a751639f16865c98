/** PostgreSQL assigns OIDs from here up in `initdb`, so they differ between its versions. */
const FIRST_ASSIGNED = 10_000;
/** Those of objects that PostgreSQL 15 lacks are moved past all of that version. */
const NEWER_OFFSET = 2_000;

/**
 * The OID under which Althing lists a built-in object. `listed`: the one that it has had so far. It never changes,
 * because stored values of `regclass` and similar types contain it.
 */
export const oidToList = (theirs: number, listed: number | undefined): number =>
  listed ?? (theirs < FIRST_ASSIGNED ? theirs : theirs + NEWER_OFFSET);
