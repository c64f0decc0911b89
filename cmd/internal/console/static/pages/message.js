import { get } from "../api.js";
import { el } from "../dom.js";
import { size, time, visible } from "../format.js";
import { code, heading, link, muted, note, section, table, textColumn } from "../widgets.js";

export async function message({ store, parameters: { topic, queue, offset } }) {
  const m = await get([store, "topics", topic, "messages", queue, offset]);
  return [
    heading("Message", muted(link(topic, "topic", { store, name: topic }), `, queue ${m.queue}, offset ${m.offset}`)),
    content(m, {
      "Message id": m.id, ...(m.edge && { "Edge": m.edge }),
      "Stored": time(m.stored), "Created": time(m.born), "Sender": m.born_host, "Size": size(m.size), "Redeliveries": m.reconsumed,
    }),
  ];
}

const pairs = (title, values) => table(Object.entries(values), [
  textColumn(title, ([name]) => visible(name)),
  textColumn("Value", ([, value]) => code(String(value ?? ""))),
]);

// content shows the body and properties of a message or dead letter, and the given details.
export function content(m, details) {
  return [
    section("Body",
      m.body_error && note("warning", m.body_error),
      m.encoding === "base64" && muted("The body is not text, and is shown in base64."),
      m.body ? el("pre", {}, visible(m.body)) : note("", muted("The body is empty.")),
      m.truncated && note("warning", "Only the beginning of the body is shown.")),
    el("div", { class: "columns" }, section("Details", pairs("Field", details)), section("Properties", pairs("Property", m.properties))),
  ];
}
