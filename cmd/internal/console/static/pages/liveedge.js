// The part of an edge's page that the edge itself supplies. Each call costs traffic on its link, so no timer makes one.

import { get, post } from "../api.js";
import { el } from "../dom.js";
import { count, duration, plural, time, visible } from "../format.js";
import { badge, bar, code, column, muted, note, section, table } from "../widgets.js";
import { actionButton, outcomeNote } from "./actions.js";
import { announceRefusals, letterColumns, queued } from "./deadletters.js";
import { downlinks, upstreams } from "./forwarding.js";
import { problem } from "./problems.js";

const TIMEOUT_MS = 30_000; // longer than the broker waits for a worker and the edge
const REMOTE_COMMAND = /'(sluice (?:status|dlq|gaps|upstream|reconcile|config show)\b[^']*)'( here\b)?/g;
const CHANGING_COMMAND = /^sluice \w+ (dismiss|replay|drop|drain|transfer|discard)\b/;

let visit; // of the open page: {id, refresh, ended, loading, at, status, error, away}

addEventListener("hashchange", () => {
  visit?.ended.abort(); // a browser has few connections, and the next page needs them
  visit = undefined;
});

// visitEdge returns the live data of the open page. The first call of a visit starts to load them.
export function visitEdge(id, refresh) {
  if (!visit) {
    visit = { id, refresh, ended: new AbortController() };
    load(visit);
  }
  return visit;
}

async function load(live) {
  const signal = AbortSignal.any([live.ended.signal, AbortSignal.timeout(TIMEOUT_MS)]);
  const loading = get(["edge", "live"], { id: live.id }, signal).then((status) => ({ status }), (error) => ({ error }));
  live.loading = loading;
  const { status, error } = await loading;
  if (live.loading !== loading || live !== visit) return;
  Object.assign(live, { status, error, at: Date.now(), loading: null });
  if (status) announceRefusals(status.dead_letters.items ?? [], live.id);
  live.refresh();
}

function reload(live) {
  load(live);
  live.refresh();
}

// followPresence replaces the live data when the edge has left or returned, because they would contradict its state.
export function followPresence(live, away) {
  if (live.away === !away) {
    Object.assign(live, { status: undefined, error: undefined });
    load(live);
  }
  live.away = away;
}

const isOffline = (error) => Boolean(error?.offline);

// isUnreachable reports whether the last call has not reached the edge, and the core has not heard from it since.
export const isUnreachable = (e, { error, at }) => isOffline(error) && e.silent_ns / 1e6 > Date.now() - at;

// forCore rewrites the commands in an edge's text for a shell at the core, as far as the edge allows them.
const forCore = (text, e) => visible(text).replace(REMOTE_COMMAND, (_, command) =>
  (e.remote === "read" && CHANGING_COMMAND.test(command) ? `'${command}' on the edge` : `'${command} --edge ${e.id}'`));

// withEdgeFlag is forCore for a problem's complete command, which changes the edge.
const withEdgeFlag = (p, e) => (p.command && e.remote !== "read" ? { ...p, command: `${p.command} --edge ${e.id}` } : p);

// whyReadOnly returns the reason for offering no change, or null.
function whyReadOnly(e, status) {
  if (!status.may_manage) return "changes need the action Update on the cluster";
  if (!e.remote) return "the edge has not reported to this broker what it allows";
  return e.remote === "manage" ? null : `the edge has sidecar.remote: ${e.remote}`;
}

function change(live, label, verb, body, question, describe) {
  const run = async () => describe((await post(["edge", verb], body, { id: live.id }, AbortSignal.timeout(TIMEOUT_MS))).count);
  return actionButton({ label, verb, question, run, edge: live.id, destructive: verb === "dismiss", done: () => reload(live) });
}

// omitted names the command that shows the rest of a list.
const omitted = ({ total, items = [] }, command, e) =>
  total > items.length && muted(`${count(total - items.length)} more: `, code(`sluice ${command} --edge ${e.id}`));

export function liveStatus(e, live) {
  const { status, error, loading } = live;
  const outdated = isOffline(error) && !live.away && !isUnreachable(e, live);
  const onclick = ({ target }) => {
    target.disabled = true; // at once, so that a double click makes one call
    reload(live);
  };
  return el("section", { "aria-label": "Live status" },
    bar(el("h2", {}, "Live status"),
      el("button", { disabled: Boolean(loading), onclick }, "Refresh"),
      status && badge(status.status || "unknown"),
      muted(loading ? "Asking the edge…" : [`as of ${time(live.at)}`, status && ` · up ${duration(status.uptime_ns)}`])),
    outcomeNote(live.id),
    error && note(outdated ? "" : "warning", outdated ? "The edge has been in contact since. Press Refresh." : `No live status: ${visible(error.message)}`),
    status && details(e, live));
}

const replayAll = (e, live) => change(live, "Replay all", "replay", { all: true }, `Send all dead letters of edge ${e.id} again?`, queued);

// adviceButton returns the button that does what a problem's advice names, or false.
function adviceButton({ fix }, e, live) {
  if (fix.includes("sluice dlq")) return offersReplay(live.status.dead_letters) && replayAll(e, live);
  const question = `Dismiss all losses of edge ${e.id}, including any since the last refresh? This brings no message back.`;
  return fix.includes("sluice status dismiss") &&
    change(live, "Dismiss losses", "dismiss", {}, question, (n) => `Dismissed ${plural(n, "problem")}.`);
}

const offersReplay = (letters) => letters.items?.some((l) => l.state === "refused") ?? letters.total > 0;

function details(e, live) {
  const { status } = live;
  const readOnly = whyReadOnly(e, status);
  const problems = status.health.items ?? [];
  return [
    problems.map((p) => problem(withEdgeFlag(p, e), !readOnly && adviceButton(p, e, live), (text) => forCore(text, e))),
    omitted(status.health, "status", e),
    problems.some((p) => p.command || p.fix.includes("'sluice ")) &&
      muted("A command without --edge needs a shell on the edge, unless the text names another host."),
    readOnly && muted(`Read-only: ${readOnly}.`),
    section("Upstreams", upstreams(status.upstreams.items ?? []), omitted(status.upstreams, "status", e)),
    status.downlinks.total > 0 && section("Downlinks", downlinks(status.downlinks.items ?? [], visible), omitted(status.downlinks, "status", e)),
    deadLetters(e, live, !readOnly),
  ];
}

function deadLetters(e, live, mayChange) {
  const { dead_letters: letters, dead_letters_error: error } = live.status;
  const replayable = (l) => mayChange && l.state === "refused";
  return el("section", { "aria-label": "Dead letters" },
    bar(el("h2", {}, "Dead letters"), mayChange && offersReplay(letters) && replayAll(e, live)),
    error && note("warning", `Cannot list them: ${visible(error)}`),
    table(letters.items, [
      column("Id", (l) => `#${l.id}`),
      ...letterColumns(letters.items),
      column("", (l) => replayable(l) && change(live, "Replay", "replay", { ids: [l.id] }, null, queued)),
    ], letters.total > 0 ? "None can be shown." : "There are no dead letters."),
    omitted(letters, "dlq list", e));
}
