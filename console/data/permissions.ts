/** What the user may do. The node decides, because roles, narrowed tokens and bucket policies all take part. */

import type { ActionOn } from "../../src/access/principal.ts";
import type { AccessCheck } from "../../src/api/console-access.ts";
import { formatName } from "./names.ts";
import { Observable, useObservable } from "./observable.ts";
import { call } from "./request.ts";
import { route } from "./route.ts";
import { mayAdminister, session } from "./session.ts";

type NeedOn<Type extends AccessCheck["type"]> = Type extends unknown
  ? readonly [action: ActionOn<Type>, type: Type, name?: string]
  : never;

/** A permission. `name` is as in `AccessCheck`; without it, the action on any resource of the type suffices. */
export type Need = readonly [action: ActionOn<"cluster">, type: "cluster"] | NeedOn<AccessCheck["type"]>;

const VALID_MS = 10_000;
const BATCH = 200;
const VERDICTS_MAX = 5_000;

/** By user, branch and need. `isAllowed` is undefined until the node has responded. */
const verdicts = new Map<string, { readonly askedMs: number; readonly isAllowed: boolean | undefined }>();
const responses = new Observable(0);
const unasked = new Map<string, AccessCheck>();

/** Why the user may not do this, as a sentence. Undefined if one of the needs is met, and until that is known. */
export function useDenial(need: Need | undefined, ...alternatives: readonly Need[]): string | undefined {
  const now = useObservable(session);
  useObservable(responses);
  if (need === undefined || now.type !== "active" || now.identity.admin) return undefined;
  const { user, credential } = now.identity;
  const isMet = (one: Need): boolean => (one[1] === "cluster" ? mayAdminister(one[0]) : verdictOn(user, one) !== false);
  if ([need, ...alternatives].some(isMet)) return undefined;
  return `${credential === "guest" ? "A guest" : user} lacks the permission ${need[0]} on ${resourceOf(need)}.`;
}

function resourceOf([, type, name]: Need): string {
  if (type === "cluster") return "the cluster";
  if (name === undefined) return type === "etcd" ? "any key" : `any ${type}`;
  return `${type}:${type === "etcd" ? formatName(name) : name}`;
}

function verdictOn(user: string, [action, type, name]: NeedOn<AccessCheck["type"]>): boolean | undefined {
  const key = JSON.stringify([user, route.value.branch, action, type, name]);
  const known = verdicts.get(key);
  if (known !== undefined && performance.now() - known.askedMs < VALID_MS) return known.isAllowed;
  if (verdicts.size >= VERDICTS_MAX) verdicts.clear();
  verdicts.set(key, { askedMs: performance.now(), isAllowed: known?.isAllowed });
  if (unasked.size === 0) queueMicrotask(ask); // one request for all controls of this rendering
  unasked.set(key, { action, type, ...(name !== undefined && { name }) });
  return known?.isAllowed;
}

function ask(): void {
  const all = [...unasked];
  unasked.clear();
  while (all.length > 0) {
    const some = all.splice(0, BATCH);
    call("POST console/allowed", { checks: some.map(([, check]) => check) }).then(
      ({ allowed }) => {
        for (const [i, [key]] of some.entries())
          verdicts.set(key, { askedMs: performance.now(), isAllowed: allowed[i] });
        responses.set(responses.value + 1);
      },
      () => undefined, // the controls stay enabled, and the node rejects what is not allowed
    );
  }
}
