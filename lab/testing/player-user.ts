/** A user of a page without a browser. It has the page's player and its buttons. */
import { nodeHost } from "../../src/sim.ts";
import { type Choice, choicesOf, type Selection } from "../page/choices.ts";
import { formatPermalink, parsePermalink } from "../page/permalink.ts";
import { Player } from "../page/player.ts";
import { packetView } from "../systems/system.ts";
import { systems } from "../systems/systems.ts";
import type { Screen, User } from "./follow-tour.ts";

export class PlayerUser implements User {
  readonly player: Player;
  selection: Selection | undefined;
  #failure: { readonly error: unknown } | undefined;

  private constructor(link: string) {
    const address = parsePermalink(link, systems);
    const system = systems.find(({ id }) => id === address?.system);
    if (address === undefined || system === undefined) throw new Error(`Cannot open ${link}: it names no system`);
    const failed = (error: unknown): void => {
      this.#failure = { error };
    };
    this.player = new Player(system, address, { host: nodeHost, failed });
  }

  /** Playback is stopped. */
  static async open(link: string): Promise<PlayerUser> {
    const user = new PlayerUser(link);
    await user.settled();
    return user;
  }

  get link(): string {
    return formatPermalink(this.player.address);
  }

  get choices(): readonly Choice[] {
    return choicesOf(this.player.system, this.player.exhibit.run, this.selection);
  }

  /** All that the page draws, and the hash of the run. */
  get state(): object {
    const { exhibit } = this.player;
    const { run, journal } = exhibit;
    return structuredClone({
      nowMs: run.nowMs,
      hash: run.hash,
      log: journal.log,
      tasksDone: journal.tasksDone,
      nodes: exhibit.nodeViews(),
      tables: exhibit.tables(),
      packets: run.packets().map((packet) => [packet.number, packetView(packet, exhibit)]),
    });
  }

  async settled(): Promise<void> {
    await this.player.settled();
    if (this.#failure !== undefined) throw new Error(`The run ${this.link} has failed`, { cause: this.#failure.error });
  }

  async look(): Promise<Screen> {
    const { exhibit } = this.player;
    const { log: events, tasksDone } = exhibit.journal;
    return { nowMs: exhibit.run.nowMs, nodes: exhibit.nodeViews(), events, tasksDone };
  }

  async press(label: string): Promise<void> {
    const { player } = this;
    const choice = this.choices.find((one) => one.label === label);
    if (choice !== undefined) player.submit(choice.command);
    else if (label === (player.isPlaying ? "Stop" : "Play")) player.toggle();
    else if (label === "Step") player.step();
    else if (label === "Back") player.back();
    else throw new Error(`Cannot press “${label}”: the page has no such button`);
    await this.settled();
  }

  async select(node: number): Promise<void> {
    this.selection = { type: "node", node };
  }

  async wait(realMs = 100): Promise<void> {
    if (!this.player.isPlaying) throw new Error("Cannot wait: playback is stopped");
    this.player.frame(realMs);
    await this.settled();
  }
}
