import { workDone } from "../../runtime/index.js";
import { VirtualClock } from "../../sim/clock.js";

/**
 * Returns the most work that this process charges in one turn while `act` runs. In a simulation, a turn is one event.
 */
export async function mostWorkPerTurn(act: () => Promise<unknown>, { isSimulated = true } = {}): Promise<number> {
  let last = workDone();
  let most = 0;
  const endTurn = (): void => {
    most = Math.max(most, workDone() - last);
    last = workDone();
  };
  const stop = isSimulated ? atEachEvent(endTurn) : atEachTurn(endTurn);
  try {
    await act();
  } finally {
    stop();
  }
  endTurn();
  return most;
}

function atEachEvent(listener: () => void): () => void {
  const { advance } = VirtualClock.prototype;
  VirtualClock.prototype.advance = function (event) {
    listener();
    advance.call(this, event);
  };
  return () => void (VirtualClock.prototype.advance = advance);
}

/** An unreferenced immediate runs in every turn, but lets the event loop sleep while it has no work. */
function atEachTurn(listener: () => void): () => void {
  let immediate = setImmediate(function again() {
    listener();
    immediate = setImmediate(again).unref();
  }).unref();
  return () => clearImmediate(immediate);
}
