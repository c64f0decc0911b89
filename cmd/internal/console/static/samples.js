// Keeps the recent figures of the overview for the charts. Rates are differences of counters.

import { get } from "./api.js";

const WINDOW_NS = 900e9;
const MAX_PAUSE_NS = 10e9; // between polls, such as in a hidden tab; the node's history fills a longer one

// A sample's time `at` is the node's uptime in nanoseconds.
export const samples = [];
let previous;

// record adds a sample. It first loads the node's own ones if the page has none that lead up to it.
export async function record(overview) {
  const pause = overview.uptime_ns - previous?.uptime_ns;
  if (!(pause >= 0 && pause <= MAX_PAUSE_NS)) {
    const history = await get(["history"]);
    if (pause < 0) [samples.length, previous] = [0, undefined]; // the node has restarted
    const known = previous?.uptime_ns ?? -1;
    history.filter((sample) => sample.uptime_ns > known && sample.uptime_ns < overview.uptime_ns).forEach(add);
  }
  if (pause !== 0) add(overview); // else the node has repeated a cached summary
}

function add(overview) {
  const at = overview.uptime_ns;
  const serving = (role) => (role?.unavailable ? undefined : role);
  const sidecar = (o) => serving(o?.sidecar);
  const broker = (o) => serving(o?.broker);
  const routes = (o) => sidecar(o) ?? broker(o)?.forwarding;
  const rate = (part, counter) => {
    const increase = part(overview)?.[counter] - part(previous)?.[counter];
    return increase >= 0 ? (1e9 * increase) / (at - previous.uptime_ns) : undefined; // counters restart with the role
  };
  samples.push({
    at,
    accepted: rate(sidecar, "accepted"),
    forwarded: rate(routes, "forwarded"),
    backlog: routes(overview)?.backlog,
    stored: rate(broker, "stored"),
    pulled: rate(broker, "pulled"),
    lag: broker(overview)?.lag,
  });
  while (samples[0].at < at - WINDOW_NS) samples.shift();
  previous = overview;
}
