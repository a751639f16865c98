/** The limits of the flood guard. */
import { describe, expect, it } from "vitest";
import type { ObservedEvent } from "../../ports/observer.ts";
import { FloodGuard } from "./flood-guard.ts";
import { ConnectionError, ErrorCode } from "./frame.ts";

class Rig {
  readonly events: string[] = [];
  readonly guard = new FloodGuard({ observe: (event: ObservedEvent) => this.events.push(event.type) });

  /** All `count` frames must be allowed. */
  allows(count: number, what: "ping" | "reset"): void {
    for (let i = 0; i < count; i++) expect(() => this.guard[what](), `number ${i}`).not.toThrow();
    expect(this.events).toEqual([]);
  }

  /** One more ends the connection, and the Observer gets an event. */
  refuses(what: "ping" | "reset"): void {
    expect(() => this.guard[what]()).toThrow(new ConnectionError(ErrorCode.enhanceYourCalm, `too many ${what}s`));
    expect(this.events).toEqual([`client-${what}-flood`]);
  }
}

describe("FloodGuard", () => {
  it("allows a burst of 100 pings, then one a second", () => {
    const rig = new Rig();
    rig.allows(100, "ping");
    for (let second = 0; second < 3; second++) rig.guard.refill();
    rig.allows(3, "ping");
    rig.refuses("ping");
  });

  it("allows any number of pings if the server sends responses between them", () => {
    const rig = new Rig();
    for (let i = 0; i < 10_000; i++) {
      rig.guard.sentContent();
      rig.guard.ping();
    }
    expect(rig.events).toEqual([]);
  });

  it("allows a burst of 1,000 resets, then 100 a second, with or without responses", () => {
    const rig = new Rig();
    rig.allows(1_000, "reset");
    rig.guard.sentContent();
    rig.guard.refill();
    rig.allows(100, "reset");
    for (let second = 0; second < 30; second++) rig.guard.refill();
    rig.allows(1_000, "reset");
    rig.refuses("reset");
  });

  it("counts no reset of a client that has waited, or whose reset has crossed the response", () => {
    const rig = new Rig();
    for (let i = 0; i < 5_000; i++) rig.guard.canceled(500);
    for (let i = 0; i < 5_000; i++) {
      rig.guard.responded();
      rig.guard.canceledLate();
    }
    rig.allows(1_000, "reset");
    // There is no response left that it could have crossed
    expect(() => rig.guard.canceledLate()).toThrow("too many resets");
  });

  it("counts resets of a client that does not wait", () => {
    const rig = new Rig();
    for (let i = 0; i < 1_000; i++) rig.guard.canceled(1);
    expect(() => rig.guard.canceled(1)).toThrow("too many resets");
  });
});
