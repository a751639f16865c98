/** `althing doctor`: checks whether this machine and a data directory can run a node, and suggests fixes. */
import path from "node:path";
import { DEFAULT_PORT } from "../../client/endpoint-url.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import {
  checkClock,
  checkConfinement,
  checkDescriptors,
  checkDiskSpace,
  checkEngine,
  checkMemory,
  checkNode,
  checkPort,
  checkSync,
} from "../doctor/checks.ts";
import { checkDataDirectory } from "../doctor/data-directory.ts";
import type { Finding } from "../doctor/finding.ts";
import type { ExitName } from "../exit-codes.ts";
import { readProfile } from "../profile.ts";
import { plural } from "../show.ts";

interface DoctorOptions extends GlobalOptions {
  readonly dir: string;
  /** Undefined: the port of the local cluster in the directory, else 7400. */
  readonly port?: number;
}

/** The exit code is 3 if a check fails. A warning is not a failure. */
export async function doctor(context: CommandContext, options: DoctorOptions): Promise<ExitName> {
  const { output } = context;
  const { style } = output;
  const directory = path.resolve(options.dir);
  const port = options.port ?? (await portOf(directory)) ?? DEFAULT_PORT;
  const checks: readonly (() => Promise<Finding> | Finding)[] = [
    checkNode,
    () => checkEngine(),
    () => checkDataDirectory(directory),
    () => checkDiskSpace(directory),
    () => checkSync(directory),
    () => checkPort(port),
    checkDescriptors,
    checkMemory,
    checkClock,
    checkConfinement,
  ];
  const marks = { ok: style.ok("ok  "), warn: style.warn("warn"), fail: style.bad("FAIL") };
  const findings: Finding[] = [];
  for (const check of checks) {
    if (context.signal.aborted) return "interrupted";
    const finding = await check();
    findings.push(finding);
    const { result, name, text, next } = finding;
    output.line(`${marks[result]}  ${name.padEnd(14)} ${text}${next === undefined ? "" : `. Next: ${next}`}`);
  }
  const failed = findings.filter((finding) => finding.result === "fail").length;
  const warned = findings.filter((finding) => finding.result === "warn").length;
  output.record({ healthy: failed === 0, checks: findings });
  output.note(failed + warned === 0 ? "No problems found" : `${failed} failed, ${plural(warned, "warning")}`);
  return failed === 0 ? "success" : "unhealthy";
}

/** The public port of the first node, if the directory holds a local cluster. */
async function portOf(directory: string): Promise<number | undefined> {
  const profile = await readProfile(directory).catch(() => undefined); // `checkDataDirectory` reports a broken profile
  return profile?.nodes[0]?.port;
}
