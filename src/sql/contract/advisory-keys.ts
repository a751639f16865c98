/** The keys of advisory locks, as far as a tablet must recognize them. */

/** The prefix of `advisoryKey` without the database, with one character per byte. */
const PREFIX = "\x60\0\0\0\0\xff\xff\xff\xfd";
const NAME_OFFSET = PREFIX.length + 4;

/**
 * Whether `name`, a key with one character per byte, is the queue of an advisory lock or the presence of its holder. A
 * session holds row locks on these keys for as long as it likes, and is not harmed by losing them (ADR 42).
 */
export function isAdvisoryHint(name: string): boolean {
  return name.startsWith(PREFIX) && ["queue ", "presence "].some((kind) => name.startsWith(kind, NAME_OFFSET));
}
