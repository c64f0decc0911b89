// Buttons that change something, and the note that says what came of it.

import { el } from "../dom.js";
import { visible } from "../format.js";
import { note } from "../widgets.js";

const OUTCOME_MS = 15_000;

let outcome; // of the last action: {tone, text, edge, until}

// outcomeNote is about an edge, or else this node. It is always present, so that the elements after it keep their places.
export function outcomeNote(edge) {
  const recent = outcome?.until > performance.now() && outcome.edge === edge;
  return el("section", { role: "status", hidden: !recent }, recent && note(outcome.tone, outcome.text));
}

// actionButton calls run, which returns the text of its outcome, and then done. A question must be confirmed first.
export function actionButton({ label, verb, question, destructive, edge, run, done }) {
  const onclick = async () => {
    if (question && !confirm(question)) return;
    try {
      outcome = { edge, tone: "good", text: await run() };
    } catch (error) {
      outcome = { edge, tone: "bad", text: `Cannot ${verb}: ${visible(error.message)}` };
    }
    outcome.until = performance.now() + OUTCOME_MS;
    done();
  };
  return el("button", { class: destructive && "bad", onclick }, label);
}
