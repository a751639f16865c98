/**
 * `npm run fuzz`: sends mutated inputs to every entrance. Failures go to stderr, each with the command that repeats it,
 * and the table for `docs/reliability.md` goes to stdout. The exit code is 1 if an input failed.
 *
 *   --only NAME   a target of `targets.ts`; may be repeated; default: all
 *   --inputs N    for each target; default 10,000
 *   --seed S      the seed of the first episode; default 1
 *   --outcomes    also prints how often each outcome occurred
 */
import { parseArgs } from "node:util";
import { Engine, type Failure } from "./lib/engine.ts";
import { targets } from "./targets.ts";

const { values } = parseArgs({
  options: {
    only: { type: "string", multiple: true, default: Object.keys(targets) },
    inputs: { type: "string", default: "10000" },
    seed: { type: "string", default: "1" },
    outcomes: { type: "boolean", default: false },
  },
});

function usageError(reason: string): never {
  console.error(`Cannot fuzz: ${reason}`);
  process.exit(2);
}

const integerOf = (name: "inputs" | "seed"): number =>
  /^[1-9]\d{0,14}$/.test(values[name]) ? Number(values[name]) : usageError(`--${name} must be a positive integer`);
const options = { inputs: integerOf("inputs"), seed: integerOf("seed") };
const chosen = values.only.map((name) => ({
  name,
  source: targets[name] ?? usageError(`the targets are ${Object.keys(targets).join(", ")}`),
}));

const engine = new Engine();
console.log("| Target | Inputs | Accepted | Distinct outcomes | Failures | CPU seconds |\n|---|--:|--:|--:|--:|--:|");
for (const { name, source } of chosen) {
  const onFailure = ({ seed, inputs, input, message }: Failure): void => {
    const command = `npm run fuzz -- --only ${name} --seed ${seed} --inputs ${Math.max(1, inputs)}`;
    console.error(`\nFAILED ${command}\n  input: ${input}\n  ${message.slice(0, 1_500)}\n`);
  };
  const { inputs, accepted, outcomes, failures, cpuSeconds } = await engine.run(source, { ...options, onFailure });
  const cells = [inputs, accepted, outcomes.size, failures, Math.round(cpuSeconds)];
  console.log(`| ${name} | ${cells.map((cell) => cell.toLocaleString("en-US")).join(" | ")} |`);
  if (values.outcomes)
    for (const outcome of [...outcomes.keys()].sort()) console.error(`${outcomes.get(outcome)}\t${outcome}`);
  if (failures > 0) process.exitCode = 1;
}
await engine.close();
