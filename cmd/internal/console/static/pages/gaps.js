import { get } from "../api.js";
import { count, plural, size, time, visible } from "../format.js";
import { column, filter, heading, link, list, listParameters, muted, numberColumn, textColumn } from "../widgets.js";

const GAP_TOPIC = "SLUICE_GAPS";

// In a gap record, an amount of 0 is unknown.
const amount = (n, format) => (n > 0 ? format(n) : "unknown");

function missedBy(gap) {
  if (gap.input) return visible(`input ${gap.input} ${gap.source ?? ""}`);
  return gap.group ? `group ${gap.group}` : gap.upstream;
}

export async function gaps({ parameters }) {
  const page = await get(["gaps"], listParameters(parameters));
  return [
    heading("Gaps", filter(parameters, "Filter by topic, stream or cause")),
    muted("Each gap records messages that were dropped here, and why."),
    list(page, parameters, [
      column("Time", (g) => time(g.time)),
      column("Cause", (g) => g.cause),
      numberColumn("Messages", (g) => amount(g.count, count) + (g.arrived ? ` (${count(g.arrived)} arrived)` : "")),
      numberColumn("Size", (g) => amount(g.bytes, size)),
      column("Stream", (g) => g.stream),
      textColumn("Topic", (g) => visible(g.topic)),
      column("Offsets", (g) => g.to > g.from && `${g.from} to ${g.to - 1} in queue ${g.queue}`),
      textColumn("Stored", (g) => g.stored_from && `${time(g.stored_from)} to ${time(g.stored_to)}`),
      textColumn("Missed by", missedBy),
    ], "No message has been dropped."),
    page.older > 0 && muted(`This list and its filter leave out ${plural(page.older, "older record")}. See the topic `,
      link(GAP_TOPIC, "topic", { name: GAP_TOPIC }), "."),
  ];
}
