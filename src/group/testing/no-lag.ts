import type { Lag } from "../lag-monitor.ts";

/** A process that always runs on time. */
export const noLag: Lag = { extensionMs: 0, pausedWithin: () => 0 };
