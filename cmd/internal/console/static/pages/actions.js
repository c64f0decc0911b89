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

// act calls run, which returns the text of its outcome.
export async function act({ verb, edge, run }) {
  try {
    outcome = { edge, tone: "good", text: await run() };
  } catch (error) {
    outcome = { edge, tone: "bad", text: `Cannot ${verb}: ${visible(error.message)}` };
  }
  outcome.until = performance.now() + OUTCOME_MS;
}

// actionButton calls act, and then done. A question must be confirmed first.
export function actionButton({ label, question, destructive, done, ...action }) {
  const onclick = async () => {
    if (question && !confirm(question)) return;
    await act(action);
    done();
  };
  return el("button", { class: destructive && "bad", onclick }, label);
}
