import type { Clock } from "./clock.ts";
import type { Disk } from "./disk.ts";
import type { Kernels } from "./kernels.ts";
import type { Network } from "./network.ts";
import type { Observer } from "./observer.ts";
import type { Random } from "./random.ts";
import type { TaskRegistry } from "./task-registry.ts";

/** Everything outside the program that a node can reach. `host/` implements it on Node.js, `sim/` from a seed. */
export interface Ports {
  readonly clock: Clock;
  readonly random: Random;
  readonly network: Network;
  readonly disk: Disk;
  readonly kernels: Kernels;
  readonly observer: Observer;
  /** Set by the simulator: checks that a node may omit, because another has made them, run as assertions. */
  readonly repeatsChecks?: boolean | undefined;
  /** Lists the background tasks of the node. The node adds it to the ports that it was given. */
  readonly tasks?: TaskRegistry | undefined;
}
