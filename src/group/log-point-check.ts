/**
 * Validates log points (index and term) that another node sends outside consensus messages: in a snapshot offer, and in
 * the notification that this node was removed.
 * Source  consensus/bounded-term-leap: implausible numbers come from memory corruption or faulty software.
 *
 * group/plausible-log-point. A point is used only if its term is not too far above this node's, and its index not too
 *     far above the commit index. A snapshot has the same point in its offer and in its metadata, and a leader's term
 *     is not below that of its log.
 *
 * Example: the leader offers a snapshot whose last entry has term 2^53 − 2. The node would install it, and adopt that
 * term at its next start. No later term exists, so neither this node nor any node that receives its messages could ever
 * vote again.
 */
import { BytesError } from "../base/bytes.ts";
import type { LogIndex, NodeId, Term } from "../base/ids.ts";
import type { CoreEvent, LogStart } from "../consensus/contract/core.ts";
import { termRejected } from "../consensus/contract/term-leap.ts";
import { observeCore } from "./core-events.ts";
import type { CoreDriver } from "./driver.ts";
import { startOfMeta } from "./replica.ts";

/** At a million entries a second it takes nine years to get so far ahead. */
const INDEX_LEAP_MAX: number = 2 ** 48;

interface LogPoint {
  readonly index: LogIndex;
  readonly term: Term;
}

/** group/plausible-log-point. False: the point must not be used, and the reason was reported to the observer. */
export function isPlausible(driver: CoreDriver, from: NodeId, { index, term }: LogPoint): boolean {
  const { core } = driver;
  if (core.isLeap(term)) return reject(driver, termRejected(from, term, core.term));
  if (index - core.commit <= INDEX_LEAP_MAX) return true;
  return reject(driver, { type: "ignored", from, message: "log point", why: `no log has an entry ${index}` });
}

/** group/plausible-log-point, for an offered snapshot. */
export function isPlausibleOffer(
  driver: CoreDriver,
  from: NodeId,
  offer: { readonly term: Term; readonly start: LogStart; readonly meta: Uint8Array },
): boolean {
  const { start, term } = offer;
  if (!isPlausible(driver, from, { index: start.index, term }) || !isPlausible(driver, from, start)) return false;
  const why = faultOf(offer, driver.core.snapshotsFrom === "leader");
  return why === undefined || reject(driver, { type: "ignored", from, message: "snapshot-offer", why });
}

function faultOf(
  { term, start, meta }: Parameters<typeof isPlausibleOffer>[2],
  isFromLeader: boolean,
): string | undefined {
  if (isFromLeader && start.term > term) return "its log is of a later term than its sender";
  try {
    const { index, term: inMeta, chain } = startOfMeta(meta);
    const isSame = index === start.index && inMeta === start.term && chain === start.chain;
    return isSame ? undefined : "its metadata is that of another point";
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    return `its metadata cannot be read: ${error.message}`;
  }
}

function reject({ ports, settings }: CoreDriver, event: CoreEvent): false {
  observeCore(ports.observer, settings, event);
  return false;
}
