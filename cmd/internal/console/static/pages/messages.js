// Lists of messages: those of one topic, and the results of a search in all topics.

import { get } from "../api.js";
import { el } from "../dom.js";
import { plural, size, time, visible } from "../format.js";
import { changed } from "../route.js";
import { PAGE_SIZE, bar, code, column, heading, link, muted, note, numberColumn, storeSwitch, table, textColumn, timeColumn } from "../widgets.js";

const PREVIEW = 120; // characters
const FROM_NEWEST = { queue: null, cursor: null, scan: null };

export const isSearch = ({ key, edge }) => Boolean(key || edge);

export async function search(view) {
  return [heading("Search in all topics", storeSwitch(view)), await messages(view)];
}

// searchForm leads to the address that `to` returns for the typed values.
export function searchForm({ parameters: { key = "", edge = "" }, refresh }, to) {
  const onsubmit = (event) => {
    event.preventDefault();
    const typed = (name) => event.target.elements[name].value.trim();
    const target = to({ key: typed("key"), edge: typed("edge") });
    if (target === location.hash) refresh();
    else location.assign(target);
  };
  const field = (name, label, value) => el("input", { type: "search", name, placeholder: label, "aria-label": label, value });
  return el("form", { class: "bar end", role: "search", autocomplete: "off", onsubmit },
    field("key", "Message id, key or ordering key", key),
    field("edge", "Edge id", edge),
    el("button", {}, "Search"));
}

// messages shows those of the topic in the address, or else of all topics.
export async function messages(view) {
  const { store, parameters } = view;
  const { name, key, edge, queue, cursor, scan } = parameters;
  const path = name ? [store, "topics", name, "messages"] : [store, "messages"];
  const found = await get(path, { key, edge, queue, cursor, scan, limit: PAGE_SIZE / 2 }).catch((error) => ({ error }));
  const step = (text, changes) => el("a", { class: "button", href: changes && changed(changes) }, text);
  const form = searchForm(view, (typed) => changed({ ...typed, ...FROM_NEWEST }));
  return el("section", { "aria-label": "Messages" },
    bar(el("h2", {}, key ? "Search results" : `Messages${queue ? ` in queue ${queue}` : ""}`), form),
    found.error ? note("bad", visible(found.error.message)) : table(found.items, columns(store, name, found.items), whyEmpty(store, parameters, found)),
    bar(
      step("Newest", Boolean((name && key) || queue || cursor) && { ...FROM_NEWEST, ...(name && { key: null }) }),
      step(isSearch(parameters) ? "Search further" : "Older", Boolean(found.cursor) && { cursor: found.cursor, scan: key && !found.indexed ? 1 : null }),
      found.indexed && step("Search ordering keys too", { ...FROM_NEWEST, scan: 1 }),
      isSearch(parameters) && muted(extent(name, found))));
}

// extent says how far a search has looked, unless that is to the end.
function extent(topic, { indexed, cursor, read, read_back_to: backTo }) {
  if (indexed) return `These are from the index of ids and keys${cursor ? ", which may have more" : ""}.`;
  if (!cursor) return "";
  return `The search has stopped after ${plural(read, "message")}${topic && backTo ? `, at one stored ${time(backTo)}` : ""}.`;
}

function whyEmpty(store, { name, key, edge, cursor }, found) {
  const here = store === "broker" ? " in this broker group" : ""; // each has a console of its own
  if (found.cursor) return "Nothing found so far.";
  if (cursor) return "Nothing further was found.";
  if (key) return `No message${edge ? " of this edge" : ""}${name ? "" : " in the topics that you may read"} has this key or id${here}.`;
  return edge ? `No messages of this edge${here}.` : "No messages.";
}

function columns(store, topic, items) {
  const ofEdge = (m) => m.edge && el("a", { href: changed({ edge: m.edge, cursor: null }), title: "Show only this edge" }, visible(m.edge));
  const preview = ({ preview: text }) => code(text.length > PREVIEW ? `${text.slice(0, PREVIEW)}…` : text);
  return [
    timeColumn("Born", (m) => link(time(m.time), "message", { store, topic: m.topic, queue: m.queue, offset: m.offset })),
    timeColumn("Stored", (m) => time(m.stored)),
    !topic && textColumn("Topic", (m) => link(m.topic, "topic", { store, name: m.topic })),
    items.some((m) => m.edge) && column("Edge", ofEdge),
    textColumn("Body", (m) => (m.binary ? muted("binary") : preview(m))),
    textColumn("Keys", (m) => visible(m.keys)),
    items.some((m) => m.ordering_key) && textColumn("Ordering key", (m) => visible(m.ordering_key ?? "")),
    textColumn("Tag", (m) => visible(m.tags)),
    numberColumn("Queue", (m) => m.queue),
    numberColumn("Offset", (m) => m.offset),
    numberColumn("Size", (m) => size(m.size)),
  ];
}
