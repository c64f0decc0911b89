// The way of a core's messages, from its edges to its upstreams, with what waits at each step.

import { el } from "../dom.js";
import { count, duration, plural, size, usage, visible } from "../format.js";
import { badge, link, section } from "../widgets.js";
import { asReported, edgeAttention, fleetTotals } from "./edges.js";

// step shows a place with its main figure. False details are left out.
function step(title, tone, figure, unit, ...details) {
  return el("div", { class: `tile step ${tone}`, "data-step": title[0] },
    el("h3", {}, title),
    el("p", {}, el("b", {}, figure), ` ${unit}`),
    details.filter(Boolean).map((detail) => el("small", {}, detail)));
}

function edges(totals) {
  const { tone, text } = edgeAttention(totals);
  return step(["Edges"], tone, count(totals.undelivered), `waiting, ${asReported(totals)}`,
    totals.undelivered > 0 && "Those that have arrived since then count at the core too.",
    [text, " ", link("Show edges", "edges")],
    totals.unreported > 0 && `Without ${plural(totals.unreported, "edge")} of which this broker has no report.`,
    totals.causes.length > 0 && totals.causes.slice(0, 3).map((c) => `${c.code} ${count(c.edges)}`).join(", ") + (totals.causes.length > 3 ? ", …" : ""));
}

function core(b, problems) {
  const has = (...codes) => problems.some((p) => codes.includes(p.code));
  const store = `Store: ${usage(b.spool.bytes - b.spool.reserved_bytes, b.spool.max_bytes)}`;
  const f = b.forwarding;
  let tone = "good";
  if (has("backlog-at-risk") || (f && f.unrouted + f.dead_letters > 0)) tone = "warning";
  if (has("edges-waiting", "backlog-deleted")) tone = "bad";
  const shortage = has("edges-waiting") && "Short of space: edges have to wait";
  if (!f) return step([`Core ${b.name}`], tone, count(b.lag), "waiting for consumers", shortage, store);
  return step([`Core ${b.name}`], tone, count(f.backlog), "waiting for upstreams",
    shortage,
    f.unrouted > 0 && `${plural(f.unrouted, "message")} without a route`,
    f.dead_letters > 0 && link(plural(f.dead_letters, "dead letter"), "dead-letters"),
    store);
}

function upstream(u) {
  const state = badge(u.state);
  return step([visible(u.name), " ", state], state.classList[1], count(u.forwarded), "forwarded since the start",
    u.backlog > 0 && `${count(u.backlog)} waiting for it (${size(u.backlog_bytes)}), oldest ${duration(u.oldest_age_ns)}`,
    u.why && visible(u.why.sentence));
}

// path is empty for a broker that has neither edges nor upstreams.
export async function path({ broker: b, problems }) {
  const totals = await fleetTotals();
  const upstreams = b.forwarding?.upstreams ?? [];
  const hasEdges = totals?.edges > 0;
  if (b.unavailable || (!hasEdges && upstreams.length === 0)) return false;
  const stages = [hasEdges && edges(totals), core(b, problems), upstreams.length > 0 && upstreams.map(upstream)];
  return section("Where messages wait", el("ol", { class: "path" }, stages.filter(Boolean).map((stage) => el("li", {}, stage))));
}
