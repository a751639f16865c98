/** The clock of the clients. Its timers keep the process alive, because a caller is waiting for them. */
import { NodeClock } from "../host/node-clock.ts";
import type { Clock } from "../ports/clock.ts";

export const clock: Clock = new NodeClock({ keepsAlive: true });
