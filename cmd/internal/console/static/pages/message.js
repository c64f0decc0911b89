import { address, get } from "../api.js";
import { el } from "../dom.js";
import { size, time, visible } from "../format.js";
import { bar, code, heading, link, muted, note, section, table, textColumn } from "../widgets.js";

export async function message({ store, parameters: { topic, queue, offset } }) {
  const path = [store, "topics", topic, "messages", queue, offset];
  const m = await get(path);
  return [
    heading("Message", muted(link(topic, "topic", { store, name: topic }), `, queue ${m.queue}, offset ${m.offset}`)),
    content(m, path, {
      "Message id": m.id, ...(m.edge && { "Edge": m.edge }),
      "Born": time(m.time), "Stored": time(m.stored), "Sender": m.born_host, "Size": size(m.size), "Redeliveries": m.reconsumed,
    }),
  ];
}

const pairs = (title, values) => table(Object.entries(values), [
  textColumn(title, ([name]) => visible(name)),
  textColumn("Value", ([, value]) => code(String(value ?? ""))),
]);

// content shows the given details, the properties and the body of the message or dead letter at a path of the API.
export function content(m, path, details) {
  return [
    el("div", { class: "columns" }, section("Details", pairs("Field", details)), section("Properties", pairs("Property", m.properties))),
    el("section", { "aria-label": "Body" },
      bar(el("h2", {}, "Body"), el("a", { class: "button", href: address([...path, "body"]), download: true }, "Download")),
      m.body_error && note("warning", m.body_error),
      m.truncated && note("warning", "Only the beginning of the body is shown. The download has all of it."),
      m.encoding === "base64" && muted("The body is not text, and is shown in base64."),
      m.body ? el("pre", {}, visible(m.body)) : note("", muted("The body is empty."))),
  ];
}
