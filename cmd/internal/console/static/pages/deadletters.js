import { get, post } from "../api.js";
import { plural, size, time, visible } from "../format.js";
import { href } from "../route.js";
import { badge, column, filter, heading, link, list, listParameters, muted, note, textColumn } from "../widgets.js";
import { actionButton, outcomeNote } from "./actions.js";
import { content } from "./message.js";

export const queued = (n) => `Queued ${plural(n, "dead letter")} for another attempt.`;

export const letterColumns = [
  column("State", (l) => badge(l.state)),
  column("Since", (l) => time(l.parked_at)),
  textColumn("Topic", (l) => visible(l.topic)),
  column("Upstream", (l) => visible(l.upstream)),
  textColumn("Reason", (l) => visible(l.reason ?? "")),
];

// action is a button that replays or drops a selection.
function action(label, verb, selection, question, done) {
  const destructive = verb === "drop";
  const run = async () => {
    const { count } = await post(["dead-letters", verb], selection);
    return destructive ? `Dropped ${plural(count, "dead letter")}.` : queued(count);
  };
  return actionButton({ label, verb, question, destructive, run, done });
}

const actions = ({ id, topic }, done) => [
  action("Replay", "replay", { ids: [id] }, null, done),
  action("Drop", "drop", { ids: [id] }, `Drop dead letter ${id} of the topic ${topic}? It will never be delivered.`, done),
];

export async function deadLetters({ parameters, refresh }) {
  const page = await get(["dead-letters"], listParameters(parameters));
  return [
    heading("Dead letters", filter(parameters, "Filter by topic, key or reason"),
      page.total > 0 && !parameters.q && action("Replay all", "replay", { all: true }, `Send ${plural(page.total, "dead letter")} again?`, refresh)),
    muted("Messages that an upstream has rejected permanently. Fix the cause, then replay them. A held message waits for an earlier one with its key."),
    outcomeNote(),
    list(page, parameters, [
      column("Id", (l) => link(`#${l.id}`, "dead-letter", { id: l.id })),
      ...letterColumns,
      column("", (l) => actions(l, refresh)),
    ], "There are no dead letters."),
  ];
}

export async function deadLetter({ parameters }) {
  const l = await get(["dead-letters", parameters.id]);
  return [
    heading(`Dead letter ${l.id}`, badge(l.state), actions(l, () => location.assign(href("dead-letters")))),
    l.reason && note("bad", visible(l.reason)),
    content(l, {
      "Topic": l.topic, "Queue": l.queue, "Offset": l.offset, "Upstream": l.upstream, "Message id": l.message_id, "Ordering key": l.key,
      "Created": time(l.born), "Dead letter since": time(l.parked_at), "Rejections": l.refusals, "Size": size(l.bytes),
    }),
  ];
}
