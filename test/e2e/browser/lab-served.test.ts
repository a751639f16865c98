/**
 * The laboratory as a node serves it, under its Content-Security-Policy, at 1280 × 800 and with the keyboard alone.
 * `ALTHING_LONG=1` does every tour. Needs `npm run console` first.
 */
import type { Browser, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { type Screen, TourFollower, type User } from "../../../lab/testing/follow-tour.ts";
import { type EmbeddedNode, start } from "../../../src/althing.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { chromiumPath, openBrowser } from "../lib/browser.ts";
import { freePorts } from "../lib/free-ports.ts";
import { openPage, type WatchedPage } from "../lib/watched-page.ts";

/** A busy machine is slow, not wrong. */
const WAIT = { timeout: 150_000 };
const tours =
  process.env["ALTHING_LONG"] === "1"
    ? ["raft", "paxos", "two-phase-commit", "sagas", "hashing", "files", "mapreduce", "sharding"]
    : ["hashing"];

/** Resolves when the page has drawn the effect of the last key. The policy forbids Playwright's `waitForFunction`. */
const DRAWN = `(async () => {
  const frame = () => new Promise(requestAnimationFrame);
  const find = (selector) => document.querySelector(selector);
  const isSeeking = () => find(".clock").textContent.includes("→");
  const isStepping = () => find(".play").textContent === "Play" && find(".clock").ariaBusy !== "false";
  await frame();
  do await frame();
  while (isSeeking() || isStepping());
})()`;
const READ_SCREEN = `(() => {
  const text = (parent, selector) => parent.querySelector(selector).textContent;
  const all = (selector) => [...document.querySelectorAll(selector)];
  return {
    nowMs: parseFloat(text(document, ".clock")) * 1000,
    nodes: all(".node").map((it, i) => ({ node: i + 1, role: text(it, ".role"), fact: text(it, ".fact") })),
    events: all(".story li").reverse().map((it) => ({ atMs: parseFloat(text(it, ".time")) * 1000, text: text(it, "span") })),
    tasksDone: all(".tour .done").length,
  };
})()`;

const drawn = (page: Page): Promise<void> => page.evaluate(DRAWN);

/** Presses the key that a button's tooltip names. */
function keyboardUser(page: Page): User {
  const type = async (key: string): Promise<void> => {
    await page.keyboard.press(key);
    await drawn(page);
  };
  return {
    look: () => page.evaluate<Screen>(READ_SCREEN),
    select: (node) => type(`${node}`),
    async press(name) {
      const title = await page.getByRole("button", { name, exact: true }).getAttribute("title");
      const [, key = ""] = /Key: (.+)$/.exec(title ?? "") ?? [];
      await type(key === "→" ? "ArrowRight" : key);
    },
    async wait() {
      expect(await page.locator(".play").innerText()).toBe("Stop");
      await drawn(page);
    },
  };
}

whenInstalled(chromiumPath !== undefined, "the laboratory (Chromium, Debian: chromium)", () => {
  describe("the laboratory on a node", { timeout: 600_000 }, () => {
    let node: EmbeddedNode;
    let browser: Browser;
    let host = "";
    const opened: WatchedPage[] = [];

    const open = async (link: string): Promise<Page> => {
      const watched = await openPage(browser, [host], {
        viewport: { width: 1_280, height: 800 },
        reducedMotion: "reduce",
      });
      opened.push(watched);
      watched.page.setDefaultTimeout(WAIT.timeout);
      const response = await watched.page.goto(`http://${host}/_althing/lab/${link}`);
      expect(response?.headers()["content-security-policy"]).toContain("script-src 'self'");
      await drawn(watched.page);
      return watched.page;
    };
    const focusOf = (page: Page): Promise<string> =>
      page.evaluate<string>("document.activeElement.ariaLabel ?? document.activeElement.textContent");
    const tabTo = async (page: Page, name: RegExp): Promise<void> => {
      for (let i = 0; i < 100 && !name.test(await focusOf(page)); i++) await page.keyboard.press("Tab");
      expect(await focusOf(page)).toMatch(name);
    };

    beforeAll(async () => {
      host = `127.0.0.1:${(await freePorts(1))[0]}`;
      [node, browser] = await Promise.all([start({ memory: true, listen: host }), openBrowser()]);
    }, WAIT.timeout);
    afterEach(async () => {
      const pages = opened.splice(0);
      for (const page of pages) await page.close();
      expect(pages.flatMap(({ complaints }) => complaints)).toEqual([]);
    });
    afterAll(async () => {
      await browser.close();
      await node.close();
    });

    it.each(tours)("does the tour of %s as the page words it, and its link opens the same page", async (system) => {
      const page = await open(`#${system}`);
      const user = keyboardUser(page);
      const tour = new TourFollower(user);
      await page.getByRole("slider").press("End");
      await page.getByRole("slider").blur(); // it would take the arrow keys
      await user.press("Play");
      for (let i = 0; (await page.locator(".tour h2").innerText()) !== "Tour complete"; i++) {
        await tour.complete(i, await page.locator(".tour .now").innerText());
      }
      await user.press("Stop");

      const { nowMs } = await user.look();
      await page.waitForTimeout(1_100); // the URL is written once a second
      await drawn(page);
      expect(Number(/at=([\d.]+)/.exec(page.url())?.[1])).toBeCloseTo(nowMs, -1.1);
      const other = await open(new URL(page.url()).hash);
      for (const part of [".tour", ".story", ".tables", ".clock"])
        expect(await other.locator(part).innerHTML(), part).toBe(await page.locator(part).innerHTML());

      for (const grid of await page.locator(".grid").all()) {
        const { y = 0, height = 0 } = (await grid.boundingBox()) ?? {};
        expect.soft(y + height, `the bottom of ${await grid.getAttribute("aria-label")}`).toBeLessThanOrEqual(800);
      }
    });

    it("keeps the focus on a control that is redrawn, and plays with Space after a click on a node", async () => {
      const page = await open("#raft?at=1610&commands=1501-request-write"); // responses are half-way
      expect(await page.locator(".tour").innerText()).toContain("Playback is stopped");
      await tabTo(page, /^Node n2/);
      await page.keyboard.press("Space");
      await tabTo(page, /^Crash$/);
      await page.keyboard.press("Enter");
      await expect.poll(() => focusOf(page), WAIT).toBe("Restart");
      await tabTo(page, /^Drop$/);
      await page.keyboard.press("Enter");
      await expect.poll(() => page.locator(".story").innerText(), WAIT).toContain("You dropped a message");
      expect(await page.evaluate("document.activeElement.closest('.flights') !== null")).toBe(true);

      await page.getByRole("combobox").press("ArrowDown");
      await expect.poll(() => page.locator(".node").count(), WAIT).toBe(4);
      expect(await page.evaluate("document.activeElement.id")).toBe("size");

      await page.locator(".node").first().click();
      await drawn(page);
      await page.keyboard.press("Space");
      await expect.poll(() => page.locator(".play").innerText(), WAIT).toBe("Stop");
      expect(await page.locator(".tour").innerText()).not.toContain("Playback is stopped");
    });
  });
});
