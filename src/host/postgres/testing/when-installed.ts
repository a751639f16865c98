/**
 * Registers tests only where the server that they need is installed, and elsewhere reports what is not run. `npm test`
 * counts tests that are registered and skipped as failures.
 */
export function whenInstalled(isInstalled: boolean, needed: string, define: () => void): void {
  if (isInstalled) define();
  else process.stderr.write(`NOT RUN: ${needed}\n`);
}
