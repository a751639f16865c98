/**
 * The browser interactions of `npm run bench console`. Times are measured inside the page, so they exclude Playwright's
 * overhead. The scripts are strings because this project has no DOM types.
 */
import type { Browser, Page } from "playwright-core";
import { digits } from "./console-cluster.ts";

export interface Interaction {
  readonly name: string;
  /** The starting route, and the condition that shows it has loaded. */
  readonly from: readonly [place: string, isReady: string];
  readonly act: string;
  readonly isDone: string;
}

const LIMIT_MS = 60_000;
/** Think time before the next click, during which the browser finishes painting. */
const PAUSE_MS = 100;

const HELPERS = `
  const one = (selector) => document.querySelector(selector);
  const first = () => one("tbody th")?.textContent;
  const says = (text) => one("main").textContent.includes(text);
  const click = (text) => [...document.querySelectorAll("a, button")]
    .find((it) => it.textContent.trimStart().startsWith(text)).click();
  const fill = (selector, value) => {
    one(selector).value = value;
    one(selector).dispatchEvent(new Event("input", { bubbles: true }));
  };`;

/** Returns the milliseconds from `act` until its result is painted. In `isDone`, `before` is the previous first row. */
async function timeOf(page: Page, act: string, isDone: string): Promise<number> {
  const script = `new Promise((end, fail) => { ${HELPERS}
    const [before, from] = [first(), performance.now()];
    const look = () => {
      if (${isDone}) setTimeout(() => end(performance.now() - from));
      else if (performance.now() - from > ${LIMIT_MS}) fail(new Error(${JSON.stringify(`The page never showed: ${isDone}`)}));
      else requestAnimationFrame(look);
    };
    ${act};
    requestAnimationFrame(look);
  })`;
  return Number(await page.evaluate(script));
}

export interface Time {
  readonly ms: number;
  /** CPU time of the page's main thread, which is less sensitive to machine load. */
  readonly busyMs: number;
}

export async function timesOf(
  page: Page,
  { from, act, isDone }: Interaction,
  rounds: number,
): Promise<readonly Time[]> {
  const tools = await page.context().newCDPSession(page);
  await tools.send("Performance.enable", { timeDomain: "threadTicks" });
  const busyMs = async (): Promise<number> => {
    const { metrics } = await tools.send("Performance.getMetrics");
    return 1_000 * (metrics.find(({ name }) => name === "TaskDuration")?.value ?? Number.NaN);
  };
  const times: Time[] = [];
  for (let round = 0; round < rounds; round++) {
    await timeOf(page, `location.hash = "#/nowhere"`, `says("not found")`);
    await timeOf(page, `location.hash = "#/${from[0]}"`, from[1]);
    await page.waitForTimeout(PAUSE_MS);
    const before = await busyMs();
    times.push({ ms: await timeOf(page, act, isDone), busyMs: (await busyMs()) - before });
  }
  await tools.detach();
  return times;
}

const HAS_ROWS = "first() !== undefined";
const OTHER_ROWS = `${HAS_ROWS} && first() !== before`;

export function keyInteractions(keys: number): readonly Interaction[] {
  const flat = ["data/keys/flat/", HAS_ROWS] as const;
  const top = ["data/keys", HAS_ROWS] as const;
  const far = digits(Math.floor(keys / 3));
  return [
    { name: "open the overview", from: top, act: `click("Overview")`, isDone: `one("canvas") && says("node-3")` },
    {
      name: "charts for 15 minutes",
      from: ["overview", `one("canvas")`],
      act: `click("15 min")`,
      isDone: `one("[aria-pressed=true]").textContent === "15 min"`,
    },
    { name: "open the keys", from: ["overview", HAS_ROWS], act: `click("Data")`, isDone: `first() === "flat/"` },
    { name: "open a folder with half of all keys", from: top, act: `click("flat/")`, isDone: OTHER_ROWS },
    { name: "open a folder of folders with 1,000 keys each", from: top, act: `click("tree/")`, isDone: OTHER_ROWS },
    { name: "the next 100 keys", from: flat, act: `click("Next")`, isDone: `first() === "${digits(100)}"` },
    { name: "jump to a key", from: flat, act: `fill("[type=search]", "${far}")`, isDone: `first() === "${far}"` },
    { name: "show a value", from: flat, act: `click("${digits(7)}")`, isDone: `one("textarea")?.value === "value 7"` },
    { name: "open the transactions", from: top, act: `click("Transactions")`, isDone: `says("No transactions")` },
  ];
}

export function tabletInteractions(which: string): readonly Interaction[] {
  const from = ["data/tablets", HAS_ROWS] as const;
  return [
    { name: `open ${which}`, from: ["data/keys", HAS_ROWS], act: `click("Tablets")`, isDone: `one(".ranges")` },
    { name: `the next 50 of ${which}`, from, act: `click("Next")`, isDone: OTHER_ROWS },
    {
      name: `go to the end of ${which}`,
      from,
      act: `fill("[type=range]", one("[type=range]").max)`,
      isDone: OTHER_ROWS,
    },
  ];
}

/**
 * Returns the milliseconds from clicking the leader's Kill button until the table shows a new leader. Restarts the
 * node.
 */
export async function timeToNewLeader(page: Page, leader: number): Promise<number> {
  const button = (action: string): string => `one("[aria-label='${action} node-${leader}']")`;
  const isHealthy = `says("All 3 nodes are healthy")`;
  await timeOf(page, "", `${isHealthy} && ${button("Kill")}`);
  const hasOther = `[...document.querySelectorAll("tbody tr")].some(({ cells }) =>
    cells[2].textContent === "leader" && !cells[0].textContent.startsWith("node-${leader}"))`;
  const ms = await timeOf(page, `${button("Kill")}.click()`, hasOther);
  await timeOf(page, "", `${button("Start")}?.disabled === false`);
  await timeOf(page, `${button("Start")}.click()`, isHealthy);
  return ms;
}

export interface Frames {
  readonly system: string;
  readonly nodes: number;
  readonly perSecond: number;
  readonly longestMs: number;
}

/** Measures the frame rate of each system with five nodes and one client request per second. */
export async function framesOfLab(browser: Browser, home: string, seconds: number): Promise<readonly Frames[]> {
  const page = await browser.newPage({ viewport: { width: 1_280, height: 900 } });
  await page.goto(home);
  await page.locator(".hall").waitFor();
  const found: Frames[] = [];
  for (const system of await page.locator(".hall strong").allInnerTexts()) {
    await page.getByRole("link", { name: system, exact: true }).click();
    await page.getByRole("heading", { name: system, exact: true, level: 1 }).waitFor();
    const nodes = Math.max(...(await page.locator("option").allInnerTexts()).map(Number).filter((size) => size <= 5));
    await page.getByLabel("Nodes").selectOption(String(nodes));
    const isThere = `document.querySelectorAll(".node").length === ${nodes} && /^[\\d.]+ s$/.test(one(".clock").textContent)`;
    await timeOf(page, "", isThere);
    const gaps = (await page.evaluate(`new Promise((end) => { ${HELPERS}
      const [gaps, clock] = [[], one(".clock").textContent];
      const asking = setInterval(() => one(".actions button")?.click(), 1000);
      let [from, last] = [];
      const next = (now) => {
        if (last !== undefined) gaps.push(now - last);
        [from, last] = [from ?? now, now];
        if (now - from < ${1_000 * seconds}) return requestAnimationFrame(next);
        clearInterval(asking);
        end((one(".clock")?.textContent ?? clock) !== clock ? gaps : []);
      };
      requestAnimationFrame(next);
    })`)) as readonly number[];
    if (gaps.length === 0) throw new Error(`Cannot use the run: the time of "${system}" stood still`);
    const wholeMs = gaps.reduce((sum, ms) => sum + ms, 0);
    found.push({ system, nodes, perSecond: (1_000 * gaps.length) / wholeMs, longestMs: Math.max(...gaps) });
  }
  await page.close();
  return found;
}
