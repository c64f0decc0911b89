// The commands of an edge. The core knows their states, so showing them costs no traffic on the edge's link.

import { get, post } from "../api.js";
import { el } from "../dom.js";
import { plural, time, visible } from "../format.js";
import { badge, code, column, muted, note, section, table, textColumn } from "../widgets.js";
import { act, outcomeNote } from "./actions.js";

let sending = false; // so that a double click sends one command

function sendForm(id, refresh) {
  const onsubmit = async (event) => {
    event.preventDefault();
    if (sending) return;
    const { body, ttl } = event.target.elements;
    const run = async () => {
      await post(["commands", "send"], { body: body.value, ttl: ttl.value.trim() }, { id });
      body.value = "";
      return "The core has stored the command.";
    };
    sending = true;
    await act({ verb: "send", edge: `${id}/commands`, run });
    sending = false;
    refresh();
  };
  return el("form", { class: "bar", onsubmit },
    el("input", { type: "text", name: "body", required: true, autocomplete: "off", placeholder: "Command", "aria-label": "Command" }),
    el("input", { type: "text", name: "ttl", placeholder: "Time to live, such as 10m (optional)", "aria-label": "Time to live" }),
    el("button", {}, "Send"));
}

export async function commands(id, refresh) {
  const list = await get(["commands"], { id }).catch((error) => ({ error }));
  if (list.error) return section("Commands", muted(`Cannot list them: ${visible(list.error.message)}`));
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
    ], "This broker has no commands for the edge."));
}
