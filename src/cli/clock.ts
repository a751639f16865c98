/** The clock for commands. Its timers keep the process alive while a command waits. */
import { NodeClock } from "../host/node-clock.ts";
import type { Clock } from "../ports/clock.ts";

export const clock: Clock = new NodeClock({ keepsAlive: true });
