// A problem is a sentence and what to do. Its chain of errors stays collapsed.

import { el } from "../dom.js";
import { visible } from "../format.js";
import { bar, muted } from "../widgets.js";

const TONES = { notice: "muted", degraded: "warning", refusing: "bad", stuck: "bad" };
const TONES_OF_CODES = { standby: "muted", "edges-waiting": "bad", "backlog-deleted": "bad" };

export const errorDetail = (detail) => Boolean(detail) && el("details", {}, el("summary", {}, "Detail"), visible(detail));

// problem shows its texts through `show`. The button, if there is one, does what the advice names.
export function problem(p, button, show = visible) {
  const tone = TONES_OF_CODES[p.code] ?? TONES[p.severity];
  return el("div", { class: `note ${tone}` },
    el("span", {}, el("b", {}, show(p.sentence)), p.code && [el("br"), muted(show(`[${p.code}] ${p.fix}`))]),
    Boolean(button) && bar(button),
    Boolean(p.command) && el("pre", {}, visible(p.command)),
    errorDetail(p.detail));
}
