/** The problems with a node's certificates. The console uses it too, so it must not depend on Node.js. */
import type { TlsReport } from "../../api/node.ts";
import type { Advice } from "./diagnose-cluster.ts";

export interface TlsAdvice extends Advice {
  /** False: a warning, with which the cluster still counts as healthy. */
  readonly isProblem: boolean;
}

const DAY_MS = 24 * 60 * 60 * 1_000;
const WARNING_DAYS = 30;

export const showDay = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

/** `name` is that of the node. `command` formats a local command. */
export function tlsAdvice(
  name: string,
  { insecure, certificates, reloadError }: TlsReport,
  { nowMs, command }: { readonly nowMs: number; readonly command: (args: string) => string },
): readonly TlsAdvice[] {
  const advice: TlsAdvice[] = [];
  if (insecure) {
    advice.push({
      isProblem: false,
      problem: `${name} runs with --insecure: passwords, tokens and data of its clients can cross the network unencrypted`,
      next: `create certificates with ${command("init")}, and remove --insecure`,
    });
  }
  if (reloadError !== undefined) {
    advice.push({
      isProblem: true,
      problem: `${name} keeps its previous certificates: ${reloadError}`,
      next: "correct the files before the node restarts",
    });
  }
  for (const { use, file, expiresAtMs } of certificates) {
    if (expiresAtMs - nowMs > WARNING_DAYS * DAY_MS) continue;
    const isExpired = expiresAtMs < nowMs;
    const renewal = use === "node" ? "cert renew" : use === "ca" ? "cert rotate-ca" : undefined;
    advice.push({
      isProblem: isExpired,
      problem: `the certificate ${file} of ${name} ${isExpired ? "expired" : "expires"} on ${showDay(expiresAtMs)}`,
      next: renewal === undefined ? "replace the file" : `run ${command(renewal)}, and copy the new files to the node`,
    });
  }
  return advice;
}
