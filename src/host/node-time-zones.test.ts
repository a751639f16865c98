import { describe, expect, it } from "vitest";
import { simTimeZones } from "../sim/sim-time-zones.ts";
import { nodeTimeZones } from "./node-time-zones.ts";
import { zoneAliases } from "./zone-aliases.ts";

const shown = (zone: string, at: number) => {
  const { eastSeconds, abbreviation } = nodeTimeZones.at(zone, at);
  return { eastSeconds, abbreviation };
};

describe("simTimeZones", () => {
  it.each(["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"])("shows what the host does in %s", (zone) => {
    expect(simTimeZones.nameOf(zone.toLowerCase())).toBe(zone);
    // Around every change of clocks of twenty years, and between them.
    for (let at = Date.UTC(2010) / 1_000; at < Date.UTC(2030) / 1_000; at += 40 * 86_400 + 3_600) {
      expect(simTimeZones.at(zone, at), new Date(at * 1_000).toISOString()).toEqual(shown(zone, at));
    }
    for (const hour of [0, 1, 2, 5, 6, 7, 8]) {
      for (const day of ["2024-03-10", "2024-03-31", "2024-10-27", "2024-11-03"]) {
        const at = Date.parse(`${day}T0${hour}:00:00Z`) / 1_000;
        expect(simTimeZones.at(zone, at)).toEqual(shown(zone, at));
      }
    }
  });
});

describe("nodeTimeZones", () => {
  it.each(["Etc/UTC", "Etc/GMT+5", "US/Eastern", "Japan", "PST8PDT", "Australia/West"])("spells %s", (name) => {
    expect(nodeTimeZones.nameOf(name.toLowerCase())).toBe(name);
  });

  it.each([
    ["Asia/Tokyo", "JST"],
    ["Europe/Moscow", "MSK"],
    ["Africa/Nairobi", "EAT"],
    ["Africa/Cairo", "EEST"],
    ["America/St_Johns", "NDT"],
    ["GMT", "GMT"],
    ["Asia/Dubai", "+04"],
  ])("abbreviates %s in July as %s", (zone, abbreviation) => {
    expect(shown(zone, Date.UTC(2024, 6) / 1_000).abbreviation).toBe(abbreviation);
  });

  it("lists current names and aliases, each with rules and in its own spelling", () => {
    const names = nodeTimeZones.names();
    expect(names).toEqual(expect.arrayContaining(["Asia/Kolkata", "Asia/Calcutta", "Europe/Kyiv", "Etc/UTC", "UTC"]));
    expect(names.filter((name) => nodeTimeZones.nameOf(name.toUpperCase()) !== name)).toEqual([]);
    for (const name of zoneAliases) expect(() => nodeTimeZones.at(name, 0), name).not.toThrow();
  });

  it("knows older names in any case, and no offsets", () => {
    expect(nodeTimeZones.nameOf("asia/calcutta")).toBe("Asia/Calcutta");
    expect(nodeTimeZones.nameOf("+03:00")).toBeUndefined();
    expect(nodeTimeZones.nameOf("Nowhere/City")).toBeUndefined();
  });
});
