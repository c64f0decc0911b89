import { get } from "../api.js";
import { el } from "../dom.js";
import { count, statistic, time, visible } from "../format.js";
import { changed, href } from "../route.js";
import {
  bar, column, cut, filter, heading, link, list, listParameters, muted, numberColumn, section, storeSwitch, systemToggle, table, textColumn, tiles,
} from "../widgets.js";
import { forwardingColumns } from "./forwarding.js";
import { messages, searchForm } from "./messages.js";

const PERMISSIONS = { rw: "read and write", r: "read only", w: "write only", "": "no access" };

export async function topics(view) {
  const { store, parameters, summary } = view;
  const page = await get([store, "topics"], listParameters(parameters));
  return [
    heading("Topics", storeSwitch(view), filter(parameters, "Filter by name"), systemToggle(parameters, "System topics")),
    bar(el("h2", {}, "Find a message in any topic"), searchForm(view, (typed) => href("search", { store, ...typed }))),
    list(page, parameters, [
      textColumn("Topic", (t) => link(t.name, "topic", { store, name: t.name })),
      numberColumn("Messages", (t) => statistic(t, "messages")),
      (store === "sidecar" || Boolean(summary.broker?.forwarding)) && numberColumn("Backlog", (t) => count(t.backlog)),
      numberColumn("Queues", (t) => statistic(t, "queues")),
      numberColumn("Last message", (t) => time(t.last_write)),
    ], "There are no topics yet."),
  ];
}

// unlessDenied turns the error of a missing right into null.
function unlessDenied(error) {
  if (error.status !== 403) throw error;
  return null;
}

export async function topic(view) {
  const { store, parameters: { name } } = view;
  const [t, messageSection] = await Promise.all([get([store, "topics", name]).catch(unlessDenied), messages(view)]);
  if (!t) return [heading(visible(name), muted(`topic in the ${store}; its statistics need the action Get on it`)), messageSection];
  return [
    heading(t.name, muted(`topic in the ${store}, ${PERMISSIONS[t.permission]}`)),
    tiles(
      ["Messages", count(t.messages)], t.backlog !== undefined && ["Backlog", count(t.backlog)],
      ["Queues", count(t.queues)], ["Last message", time(t.last_write)]),
    messageSection,
    t.forwarding.length > 0 && section("Forwarding", table(t.forwarding, [column("Upstream", (l) => l.upstream), ...forwardingColumns(t.forwarding)])),
    section("Consumer groups", table(t.groups, [
      textColumn("Group", (g) => link(g.name, "group", { store, name: g.name })),
      numberColumn("Lag", (g) => count(g.lag)),
    ], "No group consumes this topic."), cut(t.groups.length, t.group_count)),
    section("Queues", table(t.offsets, [
      column("Queue", (q) => el("a", { href: changed({ queue: q.queue, key: null, cursor: null, scan: null }) }, `queue ${q.queue}`)),
      numberColumn("First offset", (q) => count(q.min_offset)),
      numberColumn("Next offset", (q) => count(q.max_offset)),
      numberColumn("Last message", (q) => time(q.last_write)),
    ])),
  ];
}
