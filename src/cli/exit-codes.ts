/** Scripts depend on these exit codes, so a meaning never changes. 130 is 128 + SIGINT, and 141 is 128 + SIGPIPE. */
export const exitCodes = {
  success: 0,
  failure: 1,
  usage: 2,
  unhealthy: 3,
  notFound: 4,
  conflict: 5,
  permission: 6,
  unreachable: 7,
  timeout: 8,
  interrupted: 130,
  closedPipe: 141,
} as const;

export type ExitName = keyof typeof exitCodes;

const meanings: Readonly<Record<ExitName, string>> = {
  success: "success",
  failure: "failure",
  usage: "invalid flag, argument or configuration",
  unhealthy: "the cluster or a check is unhealthy",
  notFound: "not found",
  conflict: "conflict with the current state",
  permission: "permission denied",
  unreachable: "no node is reachable",
  timeout: "timeout",
  interrupted: "interrupted; a change that was already sent may have taken effect",
  closedPipe: "the output was closed before the command had finished",
};

/** The table that `--help` prints below the commands. */
export function exitCodesHelp(): string {
  const lines = Object.entries(exitCodes).map(([name, code]) => {
    const meaning = meanings[name as ExitName]; // Object.entries widens the keys of a closed object
    return `  ${String(code).padStart(3)}  ${meaning}`;
  });
  return ["Exit codes:", ...lines].join("\n");
}
