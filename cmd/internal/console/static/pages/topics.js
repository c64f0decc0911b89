import { get } from "../api.js";
import { el } from "../dom.js";
import { count, size, statistic, time, visible } from "../format.js";
import { changed } from "../route.js";
import {
  PAGE_SIZE, bar, code, column, filter, heading, link, list, listParameters, muted, numberColumn, section, storeSwitch, systemToggle, table,
  textColumn, tiles,
} from "../widgets.js";
import { forwardingColumns } from "./forwarding.js";

const PERMISSIONS = { rw: "read and write", r: "read only", w: "write only", "": "no access" };

export async function topics(view) {
  const { store, parameters, summary } = view;
  const page = await get([store, "topics"], listParameters(parameters));
  return [
    heading("Topics", storeSwitch(view), filter(parameters, "Filter by name"), systemToggle(parameters, "System topics")),
    list(page, parameters, [
      textColumn("Topic", (t) => link(t.name, "topic", { store, name: t.name })),
      numberColumn("Messages", (t) => statistic(t, "messages")),
      (store === "sidecar" || Boolean(summary.broker?.forwarding)) && numberColumn("Backlog", (t) => count(t.backlog)),
      numberColumn("Queues", (t) => statistic(t, "queues")),
      numberColumn("Last message", (t) => time(t.last_write)),
    ], "There are no topics yet."),
  ];
}

export async function topic({ store, parameters }) {
  const { name, key, edge, queue, cursor } = parameters;
  const path = [store, "topics", name];
  const [t, found] = await Promise.all([
    get(path),
    // A user may be allowed to see a topic, but not its messages.
    get([...path, "messages"], key ? { key, edge } : { edge, queue, cursor, limit: PAGE_SIZE / 2 }).catch((error) => ({ error: error.message })),
  ]);
  return [
    heading(t.name, muted(`topic in the ${store}, ${PERMISSIONS[t.permission]}`)),
    tiles(
      ["Messages", count(t.messages)], t.backlog !== undefined && ["Backlog", count(t.backlog)],
      ["Queues", count(t.queues)], ["Last message", time(t.last_write)]),
    messages(store, parameters, found),
    t.forwarding.length > 0 && section("Forwarding", table(t.forwarding, [column("Upstream", (l) => l.upstream), ...forwardingColumns(t.forwarding)])),
    section("Consumer groups", table(t.groups, [
      textColumn("Group", (g) => link(g.name, "group", { store, name: g.name })),
      numberColumn("Lag", (g) => count(g.lag)),
    ], "No group consumes this topic.")),
    section("Queues", table(t.offsets, [
      column("Queue", (q) => el("a", { href: changed({ queue: q.queue, key: null, cursor: null }) }, `queue ${q.queue}`)),
      numberColumn("First offset", (q) => count(q.min_offset)),
      numberColumn("Next offset", (q) => count(q.max_offset)),
      numberColumn("Last message", (q) => time(q.last_write)),
    ])),
  ];
}

function whyEmpty({ key, edge }, found) {
  if (found.error) return found.error;
  if (key) return `No message${edge ? " of this edge" : ""} has this key or id.`;
  if (!edge) return "No messages.";
  return found.cursor ? "This part of the topic has no messages of this edge. Older parts may." : "No messages of this edge.";
}

function messages(store, parameters, found) {
  const { name, key, edge, queue, cursor } = parameters;
  const ofEdge = (m) => m.edge && el("a", { href: changed({ edge: m.edge, cursor: null }), title: "Show only this edge" }, visible(m.edge));
  const step = (text, changes) => el("a", { class: "button", href: changes && changed(changes) }, text);
  return el("section", { "aria-label": "Messages" },
    bar(el("h2", {}, key ? "Search results" : `Messages${queue ? ` in queue ${queue}` : ""}`), search(parameters)),
    table(found.items, [
      column("Stored", (m) => link(time(m.stored), "message", { store, topic: name, queue: m.queue, offset: m.offset })),
      found.items?.some((m) => m.edge) && column("Edge", ofEdge),
      textColumn("Body", (m) => (m.binary ? muted("binary") : code(m.preview.slice(0, 120)))),
      textColumn("Keys", (m) => visible(m.keys)),
      textColumn("Tag", (m) => visible(m.tags)),
      numberColumn("Queue", (m) => m.queue),
      numberColumn("Offset", (m) => m.offset),
      numberColumn("Size", (m) => size(m.size)),
    ], whyEmpty(parameters, found)),
    bar(
      step("Newest", Boolean(key || queue || cursor) && { key: null, queue: null, cursor: null }),
      step("Older", Boolean(found.cursor) && { cursor: found.cursor })));
}

function search({ key = "", edge = "" }) {
  const onsubmit = (event) => {
    event.preventDefault();
    const typed = (name) => event.target.elements[name].value.trim();
    location.assign(changed({ key: typed("key"), edge: typed("edge"), queue: null, cursor: null }));
  };
  const field = (name, label, value) => el("input", { type: "search", name, placeholder: label, "aria-label": label, value });
  return el("form", { class: "bar end", role: "search", onsubmit },
    field("key", "Key or message id", key),
    field("edge", "Edge id", edge),
    el("button", {}, "Search"));
}
