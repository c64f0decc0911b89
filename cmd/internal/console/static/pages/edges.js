import { get } from "../api.js";
import { chart } from "../chart.js";
import { el } from "../dom.js";
import { count, duration, plural, size, time, visible } from "../format.js";
import { changed } from "../route.js";
import {
  badge, code, column, filter, heading, link, linkButton, list, listParameters, muted, note, numberColumn, section, sideBySide, table,
  textColumn, tiles,
} from "../widgets.js";
import { commands } from "./commands.js";
import { followPresence, isUnreachable, liveStatus, visitEdge } from "./liveedge.js";

const TONES = { failing: "bad", warning: "warning", notice: "muted" };
const ABSENT = ["disconnected", "stopped", "quiet"];
// The commands that an edge's page replaces, and the labels of the buttons that lead there.
const PAGE_COMMANDS = [[/'sluice dlq [^']*--edge /, "Show the dead letters"], [/'sluice status [^']*--edge /, "Show the live status"]];
const PATTERNS_SHOWN = 3;
const EVENTS_KEPT = 16;
const SUMMARY_REUSE_MS = 10_000;

const ago = (ns) => `${duration(ns)} ago`;
const need = (n) => `${n === 1 ? "needs" : "need"} attention`;

const isReconnecting = (e) => e.state === "online" && Boolean(e.closed);
const isAway = (e) => isReconnecting(e) || ABSENT.includes(e.state);

function stateBadge(e, unreachable) {
  if (e.revoked) return badge("revoked");
  if (isReconnecting(e)) return badge("reconnecting");
  if (e.state === "stopped") return badge(e.state, "muted"); // unlike a roll-out, it has not failed
  return badge(unreachable && !isAway(e) ? "unreachable" : e.state);
}

// edgeAttention says how many edges need the operator, and how urgently.
export function edgeAttention({ edges: all, attention: n, causes }) {
  if (n === 0) return { tone: "good", text: `${plural(all, "edge")}; none needs attention.` };
  return { tone: TONES[causes[0].level], text: `${count(n)} of ${plural(all, "edge")} ${need(n)}.` };
}

// asReported dates the sum of undelivered messages, which was fetched at a time. Some may have reached the core since.
export const asReported = ({ undelivered, undelivered_age_ns: age, at = performance.now() }) =>
  (undelivered > 0 ? `as reported up to ${ago(age + (performance.now() - at) * 1e6)}` : "as last reported");

function attention(totals) {
  const { tone, text } = edgeAttention(totals);
  return totals.edges > 0 &&
    note(tone, el("b", {}, text), " ", muted(`${plural(totals.undelivered, "message")} undelivered at the edges, ${asReported(totals)}.`));
}

const summary = { at: -Infinity };

// fleetTotals returns the overview's sums over the edges. A standby, or a user who may not list them, gets none.
// Only the first call waits for the broker, so that a busy store does not hold up the overview.
export async function fleetTotals() {
  if (performance.now() - summary.at > SUMMARY_REUSE_MS) {
    summary.at = performance.now();
    const loaded = get(["edges"], { limit: 1 }).catch(() => ({})).then(({ totals }) => (summary.totals = totals && { ...totals, at: performance.now() }));
    summary.first ??= Promise.race([loaded, new Promise((resolve) => setTimeout(resolve, 500))]);
  }
  await summary.first;
  return summary.totals;
}

function causeFilter({ edges: all, causes }, selected) {
  const choice = (cause, ...text) =>
    el("a", { class: "button", href: changed({ cause, offset: null }), "aria-current": cause === (selected ?? null) && "true" }, text);
  return el("div", { class: "bar choices", role: "group", "aria-label": "Problems", hidden: causes.length === 0 && !selected },
    choice(null, `all ${count(all)}`),
    causes.map((c) => choice(c.code, el("span", { class: `dot ${TONES[c.level]}` }), `${c.code} `, el("b", {}, count(c.edges)))));
}

// advice returns a fix, or a button if the edge's page has what it names. That page has the whole advice.
function advice(id, fix) {
  const [, label] = PAGE_COMMANDS.find(([command]) => command.test(fix)) ?? [];
  return el("small", {}, label ? linkButton(label, "edge", { id }) : fix);
}

function firstProblem({ id, problems }) {
  if (!problems) return muted("None");
  const [first, ...others] = problems;
  return [
    el("b", { class: TONES[first.level] }, visible(first.reason)),
    others.length > 0 && muted(` +${count(others.length)}`),
    first.level !== "notice" && advice(id, first.fix),
  ];
}

// refusedHosts lists the hosts that the core turns away under the ids of some edges.
function refusedHosts(edges) {
  const hosts = edges.flatMap((e) => (e.refused ?? []).map((host) => ({ id: e.id, ...host })));
  return hosts.length > 0 && section("Refused hosts", table(hosts, [
    textColumn("Edge", (h) => visible(h.id)),
    column("Address", (h) => visible(h.address)),
    numberColumn("Last attempt", (h) => ago(h.age_ns)),
    textColumn("Reason", (h) => visible(h.reason)),
    textColumn("To let it in", (h) => code(h.command)),
  ]));
}

const progress = ({ counts, unreported, stop }) => [
  counts,
  unreported > 0 && `, ${count(unreported)} unreported`,
  stop && el("small", {}, "Failed at ", link(visible(stop.edge), "edge", { id: stop.edge }), `: ${visible(stop.cause)}`),
];

const rollouts = (items) => el("section", { "aria-label": "Roll-outs" }, items.length > 0 && [
  el("h2", {}, "Roll-outs"),
  table(items, [
    column("Version", (r) => [r.version, r.undoes && muted(` takes back ${r.undoes}`)]),
    column("State", (r) => badge(r.state)),
    { ...textColumn("Progress", progress), class: "text problem" },
    textColumn("Edges", (r) => visible(r.edges.slice(0, PATTERNS_SHOWN).join(", ")) + (r.edges.length > PATTERNS_SHOWN ? ", …" : "")),
    column("Started", (r) => `${time(r.time)} by ${visible(r.user)}`),
  ]),
  muted("The newest roll-outs, as far as edges report to this broker. ", code("sluice edge rollouts"), " covers the whole core."),
]);

export async function edges({ parameters }) {
  const page = await get(["edges"], { ...listParameters(parameters), cause: parameters.cause });
  const recent = await get(["rollouts"]).catch(() => ({ items: [] })); // they need a right of their own
  return [
    heading("Edges", filter(parameters, "Filter by id, address or version")),
    attention(page.totals),
    causeFilter(page.totals, parameters.cause),
    list(page, parameters, [
      textColumn("Edge", (e) => link(visible(e.id), "edge", { id: e.id })),
      { ...textColumn("Problem", firstProblem), class: "text problem" },
      numberColumn("Undelivered", (e) => [count(e.undelivered), e.undelivered > 0 && el("small", {}, ago(e.report_age_ns ?? 0))]),
      numberColumn("Volume", (e) => size(e.volume_bytes)),
      numberColumn("Last contact", (e) => ago(e.silent_ns)),
      column("State", (e) => stateBadge(e)),
      column("Version", (e) => e.version && visible(e.version)),
      column("Configuration", (e) => e.config_label),
    ], parameters.cause ? "No edge has this problem now." : "No sidecar has contacted this broker yet."),
    refusedHosts(page.items),
    rollouts(recent.items),
  ];
}

// reportedProblems leaves out what the live status shows in more detail.
function reportedProblems(e, live) {
  const liveCodes = live.status?.health.items?.map((p) => p.code) ?? [];
  if (e.problems) {
    return e.problems.filter((p) => !liveCodes.includes(p.code)).map((p) =>
      note(TONES[p.level], el("b", {}, visible(p.reason)), el("br"), muted(`[${visible(p.code)}] ${p.fix}`)));
  }
  if (e.state !== "online") return note("", "It sends no reports here, and may report to another broker.");
  if (isReconnecting(e)) return note("warning", "It has no connection to this broker at the moment.");
  if (isUnreachable(e, live)) return note("warning", `It does not respond. Its last contact was ${ago(e.silent_ns)}.`);
  return liveCodes.length === 0 && note("good", "No problems reported.");
}

export async function edge({ parameters, refresh }) {
  const live = visitEdge(parameters.id, refresh);
  const [e, commandSection] = await Promise.all([get(["edge"], { id: parameters.id }), commands(parameters.id, refresh)]);
  followPresence(live, isAway(e));
  const reported = e.samples.length > 0;
  const facts = [e.address, e.version && `version ${e.version}`, e.user && `user ${e.user}`].filter(Boolean);
  return [
    heading(visible(e.id), stateBadge(e, isUnreachable(e, live)), muted(visible(facts.join(" · ")))),
    el("section", { "aria-label": "Problems" }, reportedProblems(e, live)),
    liveStatus(e, live),
    commandSection,
    refusedHosts([e]),
    el("h2", {}, "Last report"),
    tiles(["Last contact", ago(e.silent_ns), reported ? `reported ${ago(e.report_age_ns ?? 0)}` : "never reported"], ...(reported ? figures(e) : [])),
    tiles(
      reported && ["Configuration", e.config_label, e.config?.failed && `${e.config.failed} has failed`],
      ["Volume", size(e.volume_bytes), plural(e.volume_messages, "message")],
      ...(e.rights ? rights(e.rights) : [])),
    reported && charts(e),
    section("History", table(e.events, [
      column("Time", (event) => time(Date.parse(e.last_contact) + (e.silent_ns - event.age_ns) / 1e6)),
      textColumn("Event", (event) => visible(event.text)),
    ], "Nothing has changed since this broker began to serve."), e.events?.length >= EVENTS_KEPT && muted("Older events are not kept.")),
  ];
}

const figures = (e) => [
  ["Undelivered", count(e.undelivered)],
  ["Backlog", count(e.backlog), e.backlog > 0 && `oldest ${duration(e.oldest_age_ns)}`],
  ["Dead letters", count(e.dead_letters)],
  ["Lost", count(e.loss_mark && (e.lost ?? 0)), plural(e.gaps, "gap record")],
  ["Forwarding", visible(e.forwarding), (e.state !== "online" || e.closed) && "as last reported"],
];

const rights = ({ topics, topics_unknown: unknown, receive, rate }) => [
  ["Rate limit", rate > 0 ? `${size(rate)}/s` : "none"],
  ["May send to", unknown ? "its token's topics" : visible(topics?.join(", ") || "nothing")],
  ["May receive", visible(receive?.join(", ") || "nothing")],
];

function charts(e) {
  const samples = e.samples.map((s) => ({ at: -s.age_ns, undelivered: s.undelivered, oldest: s.oldest_age_ns / 60e9 }));
  samples.push({ ...(e.state === "online" && samples.at(-1)), at: 0 }); // an edge reports each change
  return sideBySide(chart("Undelivered", samples, { undelivered: "messages" }), chart("Oldest in the backlog", samples, { oldest: "minutes" }));
}
