// Cluster settings on one replica.
import { describe, expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { clusterSettings } from "../config/cluster-settings.ts";
import type { Setting } from "../config/setting-types.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { Fixture } from "./testing/fixture.ts";

const TIMEOUT = "replication.dead_node_timeout";
const open = () => new Fixture(simKernels).coordination;

describe("ReplicatedSettings", () => {
  test("a setting has its default until it is set, and again after a reset", async () => {
    const { settings } = open();
    expect(settings.get(TIMEOUT)).toBe(300_000);
    expect(await settings.set(TIMEOUT, "1.5m")).toMatchObject({ value: "90s", default: "5m", isSet: true });
    expect(settings.get(TIMEOUT)).toBe(90_000);
    expect(await settings.reset(TIMEOUT)).toMatchObject({ value: "5m", isSet: false });
    expect(settings.get(TIMEOUT)).toBe(300_000);
  });

  test.each([
    [TIMEOUT, "9s", "from 10s to 30d"],
    [TIMEOUT, "31d", "from 10s to 30d"],
    [TIMEOUT, "300", "with the unit"],
    [TIMEOUT, "５m", "with the unit"],
    ["replication.factor", "2", "must be 1, 3 or 5"],
    ["replication.factor", "", "must be 1, 3 or 5"],
  ])("settings/always-valid: %s rejects %j", async (name, text, reason) => {
    const { settings, directory } = open();
    await expect(settings.set(name, text)).rejects.toThrow(reason);
    expect(directory.version).toBe(0);
  });

  test("settings/always-valid: a stored value that this build does not accept counts as the default", async () => {
    const { settings, directory } = open();
    await directory.update({ expect: [], changes: [{ name: "setting/replication.factor", bytes: utf8("7") }] });
    expect(settings.get("replication.factor")).toBe(3);
  });

  test("an unknown name is NOT_FOUND, with a suggestion", async () => {
    const { settings } = open();
    await expect(settings.set("replication.factr", "3")).rejects.toThrow("did you mean replication.factor?");
    await expect(settings.show("constructor")).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  test("listeners are called for settings, and not for other entries of the directory", async () => {
    const { settings, directory } = open();
    const seen: number[] = [];
    const stop = settings.onChange(() => seen.push(settings.get("replication.factor")));
    await directory.update({ expect: [], changes: [{ name: "other", bytes: utf8("1") }] });
    await settings.set("replication.factor", "5");
    await settings.reset("replication.factor");
    stop();
    await settings.set("replication.factor", "1");
    expect(seen).toEqual([5, 3]);
  });

  test.each(Object.entries<Setting<unknown>>(clusterSettings))("the default of %s is a valid value", (_, setting) => {
    expect(setting.parse(setting.format(setting.default))).toEqual(setting.default);
  });
});
