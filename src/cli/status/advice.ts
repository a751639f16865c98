/** The problems of a cluster, with the next command for each as the reader of this terminal can run it. */
import { hint, shellWord } from "../invocation.ts";
import { type Advice, judgeReports } from "../../client/health/judge-reports.ts";
import type { MemberReport } from "../../client/health/member-report.ts";

/** A command for the cluster that was called. */
export function hintFor(words: string, endpoints: string | undefined): string {
  return hint(endpoints === undefined ? words : `${words} --endpoints ${shellWord(endpoints)}`);
}

/** The most important problem first. `endpoints` is the text of the flag; the suggested commands repeat it. */
export function judge(reports: readonly MemberReport[], endpoints?: string): readonly Advice[] {
  return judgeReports(reports, { here: hint, there: (words) => hintFor(words, endpoints) });
}
