/** Bugs that lose the bytes of files, or keep them forever. Stores of other people had most of them. */
import type { Mutant } from "./mutant.ts";

const contents = "src/fs/contents/contents.test.ts";
const sessions = "src/fs/contents/sessions.test.ts";
const upkeep = "src/fs/upkeep/upkeep.test.ts";

export const filesMutants: readonly Mutant[] = [
  {
    name: "one-copy-is-enough",
    engine: "unit",
    invariant: "blob-write/quorum",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/copy-writer.ts",
        find: "let needed = placement.copiesNeeded;",
        replace: "let needed = 1;",
      },
    ],
    why: "a file is acknowledged while one disk has it, and is lost with that disk",
  },
  {
    name: "copy-of-a-dead-node-forgotten",
    engine: "unit",
    invariant: "blob-write/hinted-handoff",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/copy-writer.ts",
        find: "if (!has.has(owner)) addHint(owner, blob.id);",
        replace: "if (has.has(owner)) addHint(owner, blob.id);",
      },
    ],
    why: "a node that was down during a write never gets its copy, until the next audit",
  },
  {
    name: "finished-before-it-is-stored",
    engine: "unit",
    invariant: "blob-write/durable-on-finish",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/content-writer.ts",
        find: "await Promise.all(this.#inFlight);",
        replace: "await Promise.resolve();",
      },
    ],
    why: "an object is committed while its last blobs are in flight, and may never arrive",
  },
  {
    name: "deleted-before-the-last-copy-arrives",
    engine: "unit",
    invariant: "blob-write/delete-after-puts",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/content-writer.ts",
        find: "void Promise.all(this.#unsettled).then(",
        replace: "void Promise.resolve().then(",
      },
    ],
    why: "a slow node stores a blob after it was deleted everywhere, and keeps it",
  },
  {
    name: "uploads-wait-for-silent-clients",
    engine: "unit",
    invariant: "body-memory/progress",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/body-memory.ts",
        find: "      storeEarly();",
        replace: "",
      },
    ],
    why: "a few hundred clients that send nothing keep all others from storing files",
  },
  {
    name: "busy-node-taken-for-a-slow-link",
    engine: "unit",
    invariant: "send-window/shrink-if-slow-link",
    test: "src/group/peers/send-window.test.ts",
    edits: [
      {
        file: "src/group/peers/send-window.ts",
        find: "this.#ownQueueMs(mark, nowMs);",
        replace: "roundTripMs;",
      },
    ],
    why: "a large upload to a cluster whose machines are busy takes minutes for each blob, and fails",
  },
  {
    name: "slow-link-taken-for-a-long-one",
    engine: "unit",
    invariant: "send-window/probe-empty-link",
    test: "src/group/peers/frame-multiplexer.test.ts",
    edits: [
      {
        file: "src/group/peers/send-window.ts",
        find: "this.#probedMs = nowMs;\n    return true;",
        replace: "return false;",
      },
    ],
    why: "the window grows on a slow link, and heartbeats wait behind it for hundreds of milliseconds",
  },
  {
    name: "first-damaged-copy-fails-the-read",
    engine: "unit",
    invariant: "hedge/early-failure",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/hedged-calls.ts",
        find: "        reasons.push(error);\n        callNext();",
        replace: `        reasons.push(...nodes.map(() => error));`,
      },
    ],
    why: "one flipped bit makes a file unreadable of which there are two good copies",
  },
  {
    name: "deleted-under-its-readers",
    engine: "unit",
    invariant: "blob-release/readers-finish",
    test: contents,
    edits: [
      {
        file: "src/fs/contents/releases.ts",
        find: "const busy = await this.#withReaders(free, nowMs);",
        replace: "const busy = new Set<Release>();",
      },
    ],
    why: "a download fails when a client deletes or replaces the file",
  },
  {
    name: "replaced-writer-still-commits",
    engine: "unit",
    invariant: "blob-session/read-by-commit",
    test: sessions,
    edits: [
      {
        file: "src/fs/contents/sessions.ts",
        find: "if (ended !== undefined) throw sessionEnded(ended);",
        replace: "void ended;",
      },
    ],
    why: "a stalled process commits an object with blobs that the audit has deleted: a file without contents",
  },
  {
    name: "old-writers-live-on",
    engine: "unit",
    invariant: "blob-session/ends-earlier",
    test: sessions,
    edits: [
      {
        file: "src/fs/contents/sessions.ts",
        find: "if (row.node === node && key.at(-1) !== except) sessions.delete(key);",
        replace: "if (row.node !== row.node) sessions.delete(key);",
      },
    ],
    why: "what a crashed writer left behind is never deleted",
  },
  {
    name: "unfinished-upload-taken-for-garbage",
    engine: "unit",
    invariant: "blob-audit/orphan",
    test: upkeep,
    edits: [
      {
        file: "src/fs/upkeep/audit.ts",
        find: "before.has(id.session) && !live.has(id.session)",
        replace: "before.has(id.session)",
      },
    ],
    why: "the audit deletes blobs of uploads in progress, which then commit",
  },
  {
    name: "deleted-by-an-outdated-audit",
    engine: "unit",
    invariant: "blob-audit/no-partial-sweep",
    test: upkeep,
    edits: [
      {
        file: "src/fs/upkeep/audit.ts",
        find: "if (options.version() !== version) {",
        replace: "if (options.version() < version) {",
      },
      {
        file: "src/fs/upkeep/upkeep.ts",
        find: "if (placement.version !== version) return; // blob-audit/no-partial-sweep",
        replace: "",
      },
    ],
    why: "copies that have just moved here are not in the audit's list, and are mistaken for garbage",
  },
  {
    name: "new-writer-unknown-to-the-audit",
    engine: "unit",
    invariant: "blob-audit/new-session",
    test: upkeep,
    edits: [
      {
        file: "src/fs/upkeep/audit.ts",
        find: "before.has(id.session) && !live.has(id.session)",
        replace: "!live.has(id.session)",
      },
    ],
    why: "a node that starts to write during an audit loses its first files",
  },
  {
    name: "moved-away-before-it-has-arrived",
    engine: "unit",
    invariant: "blob-upkeep/surplus",
    test: upkeep,
    edits: [
      {
        file: "src/fs/upkeep/upkeep.ts",
        find: "replicated = replicated.filter((id) => !lacking.has(id));",
        replace: "",
      },
    ],
    why: "after a node has joined, the old copies are deleted although the new node has none yet",
  },
  {
    name: "name-forgotten-by-the-filter",
    engine: "unit",
    invariant: "blob-audit/no-false-negatives",
    test: "src/fs/upkeep/reference-filter.test.ts",
    edits: [
      {
        file: "src/fs/upkeep/reference-filter.ts",
        find: "((b ^ (b >>> 13)) | 1) >>> 0]",
        replace: "((b ^ (b >>> 13)) >>> 0) | 1]",
      },
    ],
    why: "a step that becomes negative: one file in ten counts as garbage. This one was real, until a simulated run found it",
  },
];
