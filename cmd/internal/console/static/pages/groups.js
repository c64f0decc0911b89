import { get } from "../api.js";
import { el } from "../dom.js";
import { count, duration, statistic, time, visible } from "../format.js";
import {
  bar, code, column, cut, filter, heading, link, list, listParameters, muted, note, numberColumn, section, storeSwitch, systemToggle, table,
  textColumn, tiles,
} from "../widgets.js";

const deadLetters = (store, { name, dead_letters: n }) => (n > 0 ? link(count(n), "topic", { store, name: `%DLQ%${name}` }) : count(n));

export async function groups(view) {
  const { store, parameters } = view;
  const page = await get([store, "groups"], listParameters(parameters));
  return [
    heading("Consumer groups", storeSwitch(view), filter(parameters, "Filter by name"), systemToggle(parameters, "System groups")),
    list(page, parameters, [
      textColumn("Group", (g) => link(g.name, "group", { store, name: g.name })),
      numberColumn("Lag", (g) => statistic(g, "lag")),
      numberColumn("Unacknowledged", (g) => statistic(g, "unacknowledged")),
      numberColumn("Members", (g) => statistic(g, "members")),
      numberColumn("Topics", (g) => statistic(g, "topics")),
      numberColumn("Dead letters", (g) => deadLetters(store, g)),
    ], "There are no consumer groups yet."),
  ];
}

export async function group({ store, parameters }) {
  const g = await get([store, "groups", parameters.name], listParameters(parameters));
  const topicColumn = textColumn("Topic", ({ topic }) => link(topic, "topic", { store, name: topic }));
  const unacknowledged = Object.entries(g.unacknowledged_by_topic).map(([topic, messages]) => ({ topic, messages }));
  return [
    heading(g.name, muted(`consumer group in the ${store}`)),
    tiles(["Lag", count(g.lag)], ["Oldest unread", duration(g.lag > 0 ? g.oldest_age_ns : null)], ["Unacknowledged", count(g.unacknowledged)],
      ["Members", count(g.members)], ["Topics", count(g.topics)], ["Dead letters", deadLetters(store, g)]),
    el("section", { hidden: !g.dead_letters },
      note("", "To deliver the dead letters to this group again, run ", code(`sluice group dlq redeliver ${g.name}`), ".")),
    section("Members", table(g.clients, [
      textColumn("Client id", (c) => visible(c.id)),
      column("Address", (c) => c.address),
      column("Language", (c) => c.language),
    ], "No consumer is connected."), cut(g.clients.length, g.members)),
    section("Topics", table(g.by_topic, [topicColumn, numberColumn("Lag", (t) => count(t.lag))], "The group has no offsets."),
      cut(g.by_topic.length, g.topics)),
    section("Unacknowledged messages", table(unacknowledged, [topicColumn, numberColumn("Messages", (t) => count(t.messages))],
      "No gRPC or pop consumer has a message to acknowledge."), cut(unacknowledged.reduce((sum, t) => sum + t.messages, 0), g.unacknowledged)),
    bar(el("h2", {}, "Queues"), filter(parameters, "Filter by topic")),
    list(g.queues, parameters, [
      topicColumn,
      numberColumn("Queue", (q) => q.queue),
      numberColumn("Lag", (q) => count(q.lag)),
      numberColumn("Group's offset", (q) => count(q.committed_offset)),
      numberColumn("Next offset", (q) => count(q.max_offset)),
      numberColumn("Consumed up to", (q) => time(q.last_consumed)),
    ]),
  ];
}
