/**
 * The laboratory in Chromium, opened from `file://`. `ALTHING_SCREENSHOTS=1` regenerates the guide's screenshot, and
 * `ALTHING_LONG=1` also measures the frame rate.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { BARE_BROWSER, chromiumPath, complaintsOf, openBrowser } from "../lib/browser.ts";
import { faintTexts } from "../lib/watched-page.ts";

const execute = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), "althing-lab-"));
const home = pathToFileURL(join(folder, "index.html")).href;
/** A busy machine is slow, not wrong. */
const WAIT = { timeout: 150_000 };
const TEST_MS = 600_000;
const systems = ["raft", "paxos", "two-phase-commit", "sagas", "hashing", "files", "mapreduce", "sharding"];

/** Resolves with the frames of five seconds. */
const COUNT_FRAMES = `new Promise((end) => {
  let frames = 0;
  const from = performance.now();
  const next = (now) => (now - from > 5000 ? end(frames) : (frames++, requestAnimationFrame(next)));
  requestAnimationFrame(next);
})`;

whenInstalled(chromiumPath !== undefined, "the laboratory (Chromium, Debian: chromium)", () => {
  describe("the laboratory", { timeout: TEST_MS }, () => {
    let browser: Browser;
    const complaints: (readonly string[])[] = [];

    const open = async (address: string, width = 1_280): Promise<Page> => {
      const page = await browser.newPage({ viewport: { width, height: 900 }, reducedMotion: "reduce" });
      page.setDefaultTimeout(WAIT.timeout);
      complaints.push(complaintsOf(page));
      await page.goto(home + address);
      return page;
    };
    const press = (page: Page, name: string): Promise<void> =>
      page.getByRole("button", { name, exact: true }).first().click();
    const story = (page: Page): Promise<string> => page.locator(".story").innerText();
    const says = async (page: Page, text: RegExp): Promise<void> => {
      await expect.poll(() => story(page), WAIT).toMatch(text);
    };

    beforeAll(async () => {
      await execute(process.execPath, ["lab/build.ts", folder], { cwd: root });
      browser = await openBrowser();
    });
    afterAll(async () => {
      await browser.close();
      rmSync(folder, { recursive: true, force: true });
    });

    it("elects a new leader after the user crashes the old one", async () => {
      const page = await open("#raft?at=1500&commands=1000-request-write");
      await page.getByText("New to Raft?").click();
      await page.getByText("More than half of all nodes").waitFor();
      const leader = page.getByRole("button", { name: /^Node n\d: leader/ });
      await expect.poll(() => leader.count(), WAIT).toBe(1);
      await page.keyboard.press(/n(\d)/.exec((await leader.getAttribute("aria-label")) ?? "")?.[1] ?? "");
      await press(page, "Crash");
      await page.getByRole("slider").fill("5");
      await press(page, "Play");
      await expect.poll(() => page.locator(".tour").innerText(), WAIT).toContain("still a majority");
      await press(page, "Stop");
      await says(page, /Node \d has 2 votes of 3, a majority/);
    });

    it("steps, rewinds and drops messages, and its permalink reproduces the state", async () => {
      const page = await open("#raft?at=1500");
      const clock = async (): Promise<number> => Number.parseFloat(await page.locator(".clock").innerText());
      await expect.poll(clock, WAIT).toBe(1.5);
      await press(page, "Write");
      await says(page, /A client asks node \d/);
      await page.keyboard.press("ArrowRight");
      await expect.poll(clock, WAIT).toBeGreaterThan(1.51);
      await page.evaluate("location.hash = '#raft?at=1610&commands=1501-request-write'"); // responses are half-way
      await expect.poll(clock, WAIT).toBe(1.61);
      await press(page, "Drop");
      await says(page, /You dropped a message/);
      const [reached, told] = [await clock(), await story(page)];

      await expect.poll(() => page.url(), WAIT).toMatch(/-lose-\d+$/);
      const other = await open(new URL(page.url()).hash);
      await says(other, /You dropped a message/);
      await expect.poll(() => other.locator(".clock").innerText(), WAIT).toBe(`${reached.toFixed(2)} s`);
      expect(await story(other)).toBe(told);

      const { stdout } = await execute(process.execPath, ["lab/replay.ts", new URL(other.url()).hash], { cwd: root });
      const hash = /hash (\w{16})/.exec(stdout)?.[1] ?? "no hash";
      expect(await other.locator(".clock").getAttribute("title")).toContain(hash);

      await press(page, "Back");
      await press(page, "Back");
      await expect.poll(clock, WAIT).toBeLessThan(reached);
      expect(await story(page)).not.toMatch(/You dropped a message/);

      await press(page, "why");
      await expect.poll(() => page.locator("dialog").innerText(), WAIT).toMatch(/src\/consensus\/raft\/[\w-]+\.ts:\d+/);
      await page.keyboard.press("Escape");
      expect(await page.locator("dialog").isVisible()).toBe(false);
    });

    it.each(systems)("executes each button of %s, and Node.js computes the same hash", async (system) => {
      const page = await open(`#${system}`);
      const commands = (): string[] =>
        [...page.url().matchAll(/[=,]\d+-([a-z][^,]*)/g)].map(([, command]) => command ?? "");
      const expected: unknown[] = [];
      const use = async (label: string, command: string): Promise<void> => {
        await page.locator(".actions").getByRole("button", { name: label, exact: true }).click();
        expected.push(command);
      };
      await page.locator(".subject").waitFor();
      for (const ask of await page.locator(".actions button").all()) {
        await ask.click();
        expected.push(expect.stringMatching(/^request-/));
      }
      await page.locator(".node").nth(1).click();
      await use("Crash", "stop-2");
      await use("Restart", "start-2");
      if (system !== "hashing") {
        await use("Pause", "pause-2");
        await use("Resume", "resume-2");
        await use("Isolate", "isolate-2");
        await use("Reconnect", "rejoin-2");
        await page.getByRole("button", { name: "Link between node 1 and node 2" }).press("Enter");
        await use("Cut", "cut-1-2");
        await use("Restore", "heal-1-2");
        await use("Delay messages", "hold-1-2-400");
      }
      await expect.poll(commands, WAIT).toEqual(expected);

      const before = page.url();
      await press(page, "Step");
      await expect.poll(() => page.url(), WAIT).not.toBe(before);
      const { stdout } = await execute(process.execPath, ["lab/replay.ts", new URL(page.url()).hash], { cwd: root });
      const hash = /hash (\w{16})/.exec(stdout)?.[1] ?? "no hash";
      expect(await page.locator(".clock").getAttribute("title"), page.url()).toContain(hash);
      await page.close();
    });

    it("seeks to an event, copies the permalink, and starts new runs", async () => {
      const page = await open("#raft?at=2460&commands=1000-request-write,1700-stop-1");
      await expect.poll(() => page.locator(".clock").innerText(), WAIT).toBe("2.46 s");
      await page.getByRole("listitem").filter({ hasText: "You crashed node 1" }).locator(".time").click();
      await expect.poll(() => page.locator(".clock").innerText(), WAIT).toBe("1.70 s");
      await says(page, /^1.70 s\nYou crashed node 1/);

      await page.evaluate("navigator.clipboard.writeText = async (text) => { window.copied = text; }");
      await press(page, "Copy link");
      expect(await page.evaluate("window.copied")).toBe(
        `${home}#raft?nodes=3&seed=1&at=1700&commands=1000-request-write,1700-stop-1`,
      );

      await page.getByRole("combobox").selectOption("5");
      await expect.poll(() => page.locator(".node").count(), WAIT).toBe(5);
      await press(page, "New run");
      await expect.poll(() => page.url(), WAIT).toMatch(/#raft\?nodes=5&seed=2&at=[\d.]+$/);
    });

    it("has a page for each system, which fits on a narrow screen", async () => {
      const page = await open("", 400);
      const names = await page.locator(".hall strong").allInnerTexts();
      expect(names).toContain("Raft");
      expect(names).toHaveLength(systems.length);
      for (const name of names) {
        await page.getByRole("link", { name, exact: true }).click();
        await expect.poll(() => page.getByRole("heading", { level: 1 }).innerText(), WAIT).toBe(name);
        await expect.poll(() => page.locator(".node").count(), WAIT).toBeGreaterThan(2);
        expect(await page.evaluate("document.documentElement.scrollWidth"), name).toBe(400);
      }
    });

    it.each(["light", "dark"] as const)(
      "can be read in %s, and needs neither WebAssembly nor storage",
      async (colorScheme) => {
        const page = await browser.newPage({ colorScheme });
        complaints.push(complaintsOf(page));
        await page.addInitScript(BARE_BROWSER);
        await page.goto(`${home}#raft?at=2460&commands=1000-request-write,1700-stop-1`);
        await says(page, /Node 2 timed out waiting for the leader/);
        expect(await faintTexts(page)).toEqual([]);
        await page.close();
      },
    );

    it("explains an invalid permalink and never parses it as HTML", async () => {
      const page = await open("#rafft");
      const says = async (sentence: string): Promise<void> => {
        await expect.poll(() => page.getByRole("alert").innerText(), WAIT).toContain(sentence);
      };
      await says("Unknown system");
      await page.evaluate("location.hash = '#raft?commands=5-explode-<img src=x onerror=alert(1)>'");
      await says("invalid command");
      expect(await page.locator("img").count()).toBe(0);
      await page.evaluate("location.hash = '#raft?seed=%E0%A4%A'");
      await says("invalid escape sequence");
    });

    if (process.env["ALTHING_LONG"] === "1") {
      it("can draw 30 frames per second with five nodes, measured in CPU time", async () => {
        const page = await browser.newPage({ viewport: { width: 1_280, height: 900 } });
        const tools = await page.context().newCDPSession(page);
        await tools.send("Performance.enable", { timeDomain: "threadTicks" });
        const busySeconds = async (): Promise<number> => {
          const { metrics } = await tools.send("Performance.getMetrics");
          return metrics.find(({ name }) => name === "TaskDuration")?.value ?? Number.NaN;
        };
        await page.goto(`${home}#raft?nodes=5`);
        await expect.poll(() => page.locator(".clock").innerText(), WAIT).toMatch(/^0\.[6-9]/);
        const before = await busySeconds();
        const frames = Number(await page.evaluate(COUNT_FRAMES));
        expect((await busySeconds()) - before).toBeLessThan(frames / 30);
      });
    }

    if (process.env["ALTHING_SCREENSHOTS"] === "1") {
      it("takes the screenshot for the guide", async () => {
        const page = await open("#raft?at=2460&commands=1000-request-write,1700-stop-1");
        await says(page, /Node 2 timed out waiting for the leader/);
        await page.screenshot({ path: join(root, "docs/images/laboratory.png") });
      });
    }

    it("logs no errors", () => expect(complaints.flat()).toEqual([]));
  });
});
