import { chart } from "../chart.js";
import { el } from "../dom.js";
import { count, drain, duration, plural, size, usage } from "../format.js";
import { samples } from "../samples.js";
import { badge, column, heading, link, linkButton, muted, note, numberColumn, section, sideBySide, table, tiles } from "../widgets.js";
import { downlinks, upstreams } from "./forwarding.js";
import { path } from "./path.js";
import { problem } from "./problems.js";

// The pages that do the same as a command.
const PAGE_OF_COMMAND = { "sluice dlq": "dead-letters", "sluice gaps": "gaps", "sluice replica status": "replicas", "sluice controller status": "replicas" };

const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

export async function overview({ node, summary }) {
  return [
    heading("Overview", muted(`${node.roles.join(", ")} · ${node.version} · up ${duration(summary.uptime_ns)}`)),
    el("section", { hidden: summary.problems.length === 0, "aria-label": "Problems" }, summary.problems.map((p) => problem(p, shortcut(p, node)))),
    el("section", {}, summary.broker && await path(summary)),
    summary.sidecar && sidecar(summary.sidecar),
    summary.broker?.forwarding && routes(summary.broker.forwarding),
    summary.broker && broker(summary.broker),
    summary.namesrv && section("Name server", tiles(["Brokers", count(summary.namesrv.brokers)], ["Topics", count(summary.namesrv.topics)])),
  ];
}

function shortcut({ fix }, node) {
  const command = Object.keys(PAGE_OF_COMMAND).find((name) => fix.includes(name));
  const page = PAGE_OF_COMMAND[command];
  return node.pages.includes(page) && linkButton(`Show the ${page.replace("-", " ")}`, page);
}

function spoolTile(label, spool) {
  const limit = spool.max_bytes > 0 ? `of ${size(spool.max_bytes)}; ` : "";
  const reserved = spool.reserved_bytes > 0 ? `${size(spool.reserved_bytes)} more reserved; ` : "";
  return [label, size(spool.bytes - spool.reserved_bytes), `${limit}${reserved}${size(spool.disk_free_bytes)} free on disk`];
}

const backlogTiles = (f) => [
  ["Backlog", count(f.backlog), f.backlog > 0 && `${size(f.backlog_bytes)}, oldest ${duration(f.oldest_age_ns)}`],
  ["Time to drain", drain(f.drain_ns)],
];

const deadLetterTile = (f) => ["Dead letters", link(count(f.dead_letters), "dead-letters"), link(plural(f.gaps, "gap"), "gaps")];

// forwardingCharts compares the series of what comes in with what is forwarded.
const forwardingCharts = (incoming) => sideBySide(
  chart("Messages per second", samples, { ...incoming, forwarded: "forwarded" }, { isRate: true }),
  chart("Backlog", samples, { backlog: "messages" }));

const routes = (f) => [
  section("Routes", tiles(...backlogTiles(f), ["Forwarded", count(f.forwarded)], deadLetterTile(f)), forwardingCharts({ stored: "stored" })),
  section("Upstreams", upstreams(f.upstreams)),
];

function sidecar(s) {
  const title = `Sidecar ${s.edge}`;
  if (s.unavailable) return section(title, note("", s.unavailable), tiles(spoolTile("Spool", s.spool)));
  return [
    section(title,
      tiles(
        ...backlogTiles(s),
        ["Accepted", count(s.accepted), s.rejected > 0 && `${count(s.rejected)} rejected`],
        ["Forwarded", count(s.forwarded)],
        spoolTile("Spool", s.spool),
        deadLetterTile(s)),
      forwardingCharts({ accepted: "accepted" })),
    section("Upstreams", upstreams(s.upstreams)),
    sideBySide(section("Inputs", inputs(s.inputs)), section("Streams", streams(s.streams))),
    el("p", { hidden: !s.notes }, muted(s.notes?.join(" "))),
    s.downlinks.length > 0 && section("Downlinks", downlinks(s.downlinks, (name) => link(name, "topic", { store: "sidecar", name }))),
  ];
}

const inputs = (rows) => table(rows, [
  column("Input", (i) => i.name),
  numberColumn("Messages", (i) => count(i.messages)),
  numberColumn("Payload", (i) => size(i.bytes)),
  numberColumn("Limited", (i) => count(i.limited)),
  numberColumn("Denied", (i) => count(i.denied)),
  numberColumn("Dropped", (i) => count(sum(Object.values(i.figures?.dropped ?? {})))),
  numberColumn("Rejected", (i) => count(i.rejected)),
]);

const streams = (rows) => table(rows, [
  column("Stream", (s) => [s.name, s.full && [" ", badge("full")]]),
  numberColumn("Holds", (s) => usage(s.bytes, s.unlimited ? 0 : s.max_bytes)),
  column("When full", (s) => s.when_full),
  numberColumn("Rejected", (s) => count(s.rejected)),
  numberColumn("Dropped", (s) => count(sum(Object.values(s.lost ?? {}).map((loss) => loss.messages - (loss.arrived ?? 0))))),
]);

function broker(b) {
  if (b.unavailable) return section("Broker", note("", b.unavailable));
  return section(`Broker ${b.name} in ${b.cluster}`,
    tiles(
      ["Stored", count(b.stored), `${size(b.stored_bytes)} since the start` + (b.rejected > 0 ? `, ${count(b.rejected)} rejected` : "")],
      ["Pulled", count(b.pulled), size(b.pulled_bytes)],
      ["Consumer lag", link(count(b.lag), "groups", { store: "broker" })],
      ["Connections", count(b.connections)],
      spoolTile("Store", b.spool)),
    sideBySide(
      chart("Messages per second", samples, { stored: "stored", pulled: "pulled" }, { isRate: true }),
      chart("Consumer lag", samples, { lag: "messages" })));
}
