/**
 * The group that `replicate()` gives to an application. It validates and copies the arguments, and keeps the exceptions
 * of callbacks out of the group, which calls them in the middle of its own work.
 */

import { AlthingError, messageOf } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import { notify } from "../base/notify.ts";
import { checkArgument, isIntegerFrom, isOneOf } from "../config/option-checks.ts";
import { copyOfArgument } from "../database/argument-copy.ts";
import { type CallOptions, callOptionNames, type ReplicatedGroup } from "../group/handle.ts";
import type { ReadLevel } from "../group/outcome.ts";
import type { Clock } from "../ports/clock.ts";
import { checkWaitOptions, withDeadline } from "../ports/deadline.ts";
import { copyOfBytes, copyOfMessage, originalChunks } from "./checked-machine.ts";

const isLevel = isOneOf(["linearizable", "lease", "session", "stale"] satisfies ReadLevel[]);
const isId = isIntegerFrom(1);
/** The group notices only an abort during a call, and would execute a call whose signal was aborted before. */
const isAborted = (options: CallOptions | undefined): boolean => options?.signal?.aborted === true;
const aborted = (action: string): AlthingError =>
  new AlthingError("ABORTED", `Cannot ${action}: the operation was aborted`);

/** `failure` returns the cause once the node has failed. From then on, the state may be incomplete, so calls fail. */
export function checkedGroup<Result, Query, QueryResult>(
  group: ReplicatedGroup<Result, Query, QueryResult>,
  failure: () => { readonly cause: unknown } | undefined,
  clock: Pick<Clock, "timer">,
): ReplicatedGroup<Result, Query, QueryResult> {
  function check(action: string, options?: CallOptions, otherOptions: readonly string[] = []): void {
    checkKnownOptions(action, options, [...callOptionNames, ...otherOptions]);
    checkWaitOptions(action, options ?? {});
    const failed = failure();
    if (failed === undefined) return;
    throw new AlthingError("CLOSED", `Cannot ${action}: the node has failed (${messageOf(failed.cause)})`, failed);
  }
  /** The group applies the options only to a call that it sends to another node. */
  function limited<T>(
    node: number | undefined,
    action: string,
    options: CallOptions | undefined,
    call: () => Promise<T>,
  ): Promise<T> {
    return node === group.nodeId ? withDeadline(clock, action, options ?? {}, call) : call();
  }
  return {
    async propose(command, options) {
      check("propose", options);
      const copy = copyOfBytes("propose", "the command", command);
      return isAborted(options) ? { type: "unknown", reason: "aborted" } : await group.propose(copy, options);
    },
    submit(command, done, options) {
      check("propose", options);
      checkCallback("propose", "done", done);
      // The group reports outcomes between the commands of an entry, where a checkpoint would lose the later ones.
      const report: typeof done = (outcome) => queueMicrotask(() => done(outcome));
      const copy = copyOfBytes("propose", "the command", command);
      if (isAborted(options)) report({ type: "unknown", reason: "aborted" });
      else group.submit(copy, report, options);
    },
    read: (query, options) =>
      new Promise((resolve, reject) => {
        check("read", options, ["level"]);
        checkArgument("read", "level", options?.level, isLevel);
        if (isAborted(options)) throw aborted("read");
        // The query runs inside the callback, while the level holds. Its exception becomes a rejection.
        const run = async (): Promise<QueryResult> => group.query(query);
        group.whenReadable(options.level, (error) => (error === undefined ? resolve(run()) : reject(error)), options);
      }),
    whenReadable(level, ready, options) {
      check("read", options);
      checkArgument("read", "level", level, isLevel);
      checkCallback("read", "ready", ready);
      if (isAborted(options)) queueMicrotask(() => notify(() => ready(aborted("read"))));
      else group.whenReadable(level, (error) => notify(() => ready(error)), options);
    },
    query(query) {
      check("read");
      return group.query(query);
    },

    nodeId: group.nodeId,
    get leader() {
      return group.leader;
    },
    get isLeader() {
      return group.isLeader;
    },
    get term() {
      return group.term;
    },
    get applied() {
      return group.applied;
    },
    get members() {
      return copyOfArgument(group.members);
    },
    status: () => copyOfArgument(group.status()),
    onChange(listener) {
      checkCallback("add a listener", "listener", listener);
      return group.onChange(() => notify(listener));
    },

    async changeMembers(change, options) {
      check("change the members", options, ["quorums", "repeatable"]);
      // The function must not edit the configuration that is in use, now or through its result.
      await group.changeMembers((members) => copyOfArgument(change(copyOfArgument(members))), options);
    },
    async transferLeader(to, options) {
      check("move the leadership", options);
      checkArgument("move the leadership", "the node id", to, isId);
      await group.transferLeader(to, options);
    },
    async callLeader(request, options) {
      check("call the leader", options);
      if (isAborted(options)) throw aborted("call the leader");
      const copy = copyOfMessage("call the leader", "the request", request);
      return await limited(group.leader, "call the leader", options, () => group.callLeader(copy, options));
    },
    async call(node, request, options) {
      check("call a node", options);
      checkArgument("call a node", "the node id", node, isId);
      if (isAborted(options)) throw aborted("call a node");
      const copy = copyOfMessage("call a node", "the request", request);
      return await limited(node, "call a node", options, () => group.call(node, copy, options));
    },
    onCall(handler) {
      checkCallback("set the handler", "handler", handler);
      group.onCall(async (...call) => copyOfMessage("respond to a call", "the response", await handler(...call)));
    },
    exportSnapshot() {
      check("export the state");
      const snapshot = group.exportSnapshot();
      return { ...snapshot, chunks: originalChunks(snapshot.chunks) };
    },
    async checkpoint() {
      check("write a checkpoint");
      await Promise.resolve(); // the caller may be the machine's `apply`
      const { applied } = group;
      await group.checkpoint();
      if (group.status().checkpoint < applied) await group.checkpoint(); // the first call joined an earlier one
    },
  };
}

function checkCallback(action: string, name: string, value: unknown): void {
  if (typeof value !== "function")
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${name} must be a function`);
}
