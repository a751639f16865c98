/** Converts the entries and inbox of a stored run into the input of a live run. */
import { hasCode } from "../../base/errors.ts";
import { decodeEntries, type Entry } from "../entry.ts";
import type { ClaimedRun, InboxMessage } from "../journal.ts";
import type { LiveRun } from "../run/live-run.ts";

/** `corruption`: why the entries cannot be replayed. */
export function historyOf(claimed: ClaimedRun): { readonly entries: readonly Entry[]; readonly corruption?: string } {
  try {
    const entries = claimed.entries.flatMap(decodeEntries);
    if (!entries.some(({ type }) => type === "ended")) return { entries };
    return { entries: [], corruption: `its journal says that it has ended, but its status is ${claimed.status}` };
  } catch (error) {
    if (!hasCode(error, "DATA_CORRUPT")) throw error;
    return { entries: [], corruption: error.message };
  }
}

/** Delivers messages in send order. A cancelled run resumes, even if it was paused. */
export function deliverAll(run: LiveRun, messages: readonly InboxMessage[]): void {
  const cancelled = messages.findLastIndex(({ type }) => type === "cancel");
  for (const [index, message] of messages.entries()) {
    run.activity.delivered(message.id);
    if (message.type === "pause" && index < cancelled) run.dispatch({ type: "superseded", message: message.id });
    else deliver(run, message);
  }
}

function deliver(run: LiveRun, { id, type, name, data, sentMs, user }: InboxMessage): void {
  switch (type) {
    case "signal":
      run.dispatch({ type: "message", message: { id, name, data, sentMs, user } });
      return;
    case "cancel":
      run.dispatch({ type: "cancel", failure: { type: "abort", message: name } });
      return;
    case "pause":
    case "corrupt":
      run.dispatch({ type, message: id, reason: name });
      return;
    case "retry":
      run.dispatch({ type: "retry-now", message: id });
      return;
    case "wake":
      run.dispatch({ type: "superseded", message: id });
      return;
    case "skip":
      run.dispatch({ type: "skip", path: name });
  }
}
