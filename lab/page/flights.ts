/** Lists the messages in flight, as an accessible alternative to clicking a moving dot. */
import { type Exhibit, packetView } from "../systems/system.ts";
import { button, html, redraw } from "./dom.ts";

const SHOWN = 8;

export class Flights {
  readonly element = html("section", { class: "flights" });
  readonly #drop: (packet: number) => void;
  #drawn = "-";

  constructor(drop: (packet: number) => void) {
    this.#drop = drop;
  }

  draw(exhibit: Exhibit, isPlaying: boolean): void {
    const flights = isPlaying
      ? []
      : exhibit.run.packets().flatMap((packet) => {
          const view = packetView(packet, exhibit);
          return view === undefined
            ? []
            : [
                {
                  number: packet.number,
                  text: `${packet.from} → ${packet.to}: ${view.text}`,
                  isQuiet: view.tone === "quiet",
                },
              ];
        });
    flights.sort((a, b) => Number(a.isQuiet) - Number(b.isQuiet)); // only the first ones are shown
    const key = `${isPlaying}${flights.map(({ number }) => number).join()}`;
    if (key === this.#drawn) return;
    this.#drawn = key;
    const none = isPlaying ? "Stop playback to list the messages." : "No messages are in flight.";
    redraw(
      this.element,
      html("h2", { tabindex: -1 }, "Messages in flight"),
      ...(flights.length === 0 ? [html("p", { class: "note" }, none)] : []),
      html(
        "ul",
        {},
        ...flights.slice(0, SHOWN).map(({ number, text }) =>
          html(
            "li",
            {},
            html("span", {}, text),
            " ",
            button("Drop", () => this.#drop(number)),
          ),
        ),
      ),
    );
  }
}
