import { get, post } from "../api.js";
import { plural, size, time, visible } from "../format.js";
import { href } from "../route.js";
import { badge, column, filter, heading, link, list, listParameters, muted, note, textColumn, timeColumn } from "../widgets.js";
import { actionButton, announce, isBusy, outcomeNote } from "./actions.js";
import { content } from "./message.js";

export const queued = (n) => `Queued ${plural(n, "dead letter")} for another attempt.`;

const isRefusedAgain = (l) => l.state === "refused" && l.refusals > 1;

export const letterColumns = (letters) => [
  { ...column("State", (l) => badge(isRefusedAgain(l) ? "refused again" : l.state)), class: "state" },
  timeColumn("Born", (l) => time(l.time)),
  timeColumn("Since", (l) => time(l.parked_at)),
  letters?.some((l) => l.edge) && column("Edge", (l) => visible(l.edge ?? "")),
  textColumn("Topic", (l) => visible(l.topic)),
  textColumn("Key", (l) => visible(l.lookup?.key ?? l.key ?? "")),
  column("Upstream", (l) => visible(l.upstream)),
  textColumn("Reason", (l) => visible(l.reason ?? "")),
];

let seen = { refusals: new Map() }; // by id, of the letters of `edge` that were last shown

// announceRefusals says so if a letter of an edge, or else of this node, has been refused since it was last shown.
export function announceRefusals(letters, edge) {
  if (isBusy(edge)) return; // the action's own outcome would replace the note
  const before = (l) => (seen.edge === edge ? seen.refusals.get(l.id) : undefined);
  const failed = letters.find((l) => isRefusedAgain(l) && l.refusals > before(l));
  if (failed) announce(edge, "bad", `The upstream has refused dead letter ${failed.id} again: ${visible(failed.reason ?? "")}`);
  seen = { edge, refusals: new Map(letters.map((l) => [l.id, l.state === "refused" ? l.refusals : before(l)])) };
}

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
  announceRefusals(page.items);
  return [
    heading("Dead letters", filter(parameters, "Filter by topic, edge, key or reason"),
      page.total > 0 && !parameters.q && action("Replay all", "replay", { all: true }, `Send ${plural(page.total, "dead letter")} again?`, refresh)),
    muted("Messages that an upstream has rejected permanently. Fix the cause, then replay them. A held message waits for an earlier one with its key."),
    outcomeNote(),
    list(page, parameters, [
      column("Id", (l) => link(`#${l.id}`, "dead-letter", { id: l.id })),
      ...letterColumns(page.items),
      column("", (l) => actions(l, refresh)),
    ], "There are no dead letters."),
    Boolean(parameters.q) && muted("The filter sees only the first message of a bundle. To search all messages, use ", link("Topics", "topics"), "."),
  ];
}

export async function deadLetter({ parameters }) {
  const l = await get(["dead-letters", parameters.id]);
  announceRefusals([l]);
  return [
    heading(`Dead letter ${l.id}`, badge(l.state), actions(l, () => location.assign(href("dead-letters")))),
    outcomeNote(),
    l.reason && note("bad", visible(l.reason)),
    content(l, ["dead-letters", l.id], {
      "Topic": l.topic, "Queue": l.queue, "Offset": l.offset, "Upstream": l.upstream, "Message id": l.message_id, "Ordering key": l.key,
      ...(l.edge && { "Edge": l.edge }),
      "Born": time(l.time ?? l.born), "Dead letter since": time(l.parked_at), "Rejections": l.refusals, "Size": size(l.bytes),
    }),
  ];
}
