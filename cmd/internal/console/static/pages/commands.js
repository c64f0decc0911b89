// The commands of an edge. The core knows their states, so showing them costs no traffic on the edge's link.

import { get, post } from "../api.js";
import { el } from "../dom.js";
import { plural, time, visible } from "../format.js";
import { badge, code, column, muted, note, section, table, textColumn } from "../widgets.js";
import { act, outcomeNote } from "./actions.js";

// The idempotency keys of the commands whose sending has failed, by edge and content. The core may have stored them all the same.
const unconfirmed = new Map();

async function send(id, body, ttl) {
  const content = JSON.stringify([id, body, ttl]);
  const key = unconfirmed.get(content) ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
  unconfirmed.set(content, key);
  const { count } = await post(["commands", "send"], { body, ttl, key }, { id }).catch((error) => {
    if (!(error.status < 500)) error.message += " The core may have stored it. Send it again: it is stored only once.";
    throw error;
  });
  unconfirmed.delete(content);
  return count > 0 ? "The core has stored the command." : "The core had already stored the command.";
}

function sendForm(id, refresh) {
  const onsubmit = (event) => {
    event.preventDefault();
    const { body, ttl } = event.target.elements;
    const run = async () => {
      const text = await send(id, body.value, ttl.value.trim());
      body.value = "";
      return text;
    };
    act({ verb: "send", edge: `${id}/commands`, run, done: refresh });
  };
  return el("form", { class: "bar", autocomplete: "off", onsubmit },
    el("input", { type: "text", name: "body", required: true, placeholder: "Command", "aria-label": "Command" }),
    el("input", { type: "text", name: "ttl", placeholder: "Time to live, such as 10m (optional)", "aria-label": "Time to live" }),
    el("button", {}, "Send"));
}

export async function commands(id, refresh) {
  const list = await get(["commands"], { id }).catch((error) => ({ error }));
  if (list.error) return section("Commands", muted(`Cannot list them: ${visible(list.error.message)}`), outcomeNote(`${id}/commands`));
  return section("Commands",
    list.cannot_send ? muted(`You cannot send one here: ${visible(list.cannot_send)}.`) : sendForm(id, refresh),
    outcomeNote(`${id}/commands`),
    list.deleted > 0 && note("warning", `The core has deleted ${plural(list.deleted, "command")} before the edge fetched them.`),
    table(list.commands?.toReversed(), [
      column("Sent", (c) => time(Date.parse(c.sent))),
      column("To", (c) => visible(c.to ?? "")),
      column("State", (c) => badge(c.state)),
      textColumn("Body", (c) => code(c.body)),
      textColumn("Note", (c) => c.note),
    ], list.truncated ? "None of the core's newest commands is for this edge." : "This broker has no commands for the edge."),
    list.truncated && muted("The core may have older commands than this list shows."));
}
