/** The length of an identifier, as in PostgreSQL (NAMEDATALEN - 1). Longer names are truncated. */
export const NAME_BYTES_MAX = 63;
