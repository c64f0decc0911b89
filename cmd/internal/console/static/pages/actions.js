// Buttons that change something, and the note that says what came of it.

import { el } from "../dom.js";
import { visible } from "../format.js";
import { note } from "../widgets.js";

const OUTCOME_MS = 15_000;

let outcome; // of the last action: {tone, text, edge, until}
const busy = new Set(); // the values of `edge` for which an action runs

// outcomeNote is about an edge, or else this node. It is always present, so that the elements after it keep their places.
export function outcomeNote(edge) {
  const recent = outcome?.until > performance.now() && outcome.edge === edge;
  return el("section", { role: "status", hidden: !recent }, recent && note(outcome.tone, outcome.text));
}

export const isBusy = (edge) => busy.has(edge);

export function announce(edge, tone, text) {
  outcome = { edge, tone, text, until: performance.now() + OUTCOME_MS };
}

// act calls run, which returns the text of its outcome, and then done. It does nothing while another action on the edge runs.
export async function act({ verb, edge, run, done }) {
  if (isBusy(edge)) return;
  busy.add(edge);
  try {
    announce(edge, "good", await run());
  } catch (error) {
    announce(edge, "bad", `Cannot ${verb}: ${visible(error.message)}`);
  }
  busy.delete(edge);
  done();
}

// actionButton calls act. A question must be confirmed first.
export function actionButton({ label, question, destructive, ...action }) {
  const onclick = ({ target, detail: clicks }) => {
    if (clicks > 1) return; // by the second half of a double click, another row may lie under the pointer
    if (question && !confirm(question)) return;
    target.disabled = true; // until the page is rendered again
    act(action);
  };
  return el("button", { class: destructive && "bad", disabled: isBusy(action.edge), onclick }, label);
}
