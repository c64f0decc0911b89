// The tables of a sidecar's upstreams and downlinks, on its own console and on its core's.

import { count, decimal, drain, duration, visible } from "../format.js";
import { badge, column, numberColumn, table, textColumn } from "../widgets.js";
import { errorDetail } from "./problems.js";

const lastError = (rows) => rows.some((row) => row.why) && textColumn("Last error", ({ why }) => why && [visible(why.sentence), errorDetail(why.detail)]);

// forwardingColumns are shared by upstreams and by the routes of one topic.
export const forwardingColumns = (rows) => [
  column("State", (u) => badge(u.state)),
  numberColumn("Backlog", (u) => count(u.backlog)),
  numberColumn("Oldest", (u) => duration(u.backlog > 0 ? u.oldest_age_ns : null)),
  numberColumn("Out/s", (u) => decimal(u.rate)),
  numberColumn("Time to drain", (u) => drain(u.drain_ns)),
  numberColumn("Forwarded", (u) => count(u.forwarded)),
  lastError(rows),
];

export const upstreams = (rows) => table(rows, [column("Upstream", (u) => visible(u.name)), ...forwardingColumns(rows)], "No upstream is configured.");

export const downlinks = (rows, showTopic) => table(rows, [
  column("Downlink", (d) => visible(d.name)),
  column("State", (d) => badge(d.state)),
  column("Upstream", (d) => visible(d.upstream)),
  column("Local topic", (d) => showTopic(d.topic)),
  numberColumn("Pending", (d) => count(d.pending)),
  numberColumn("Stored", (d) => count(d.stored)),
  lastError(rows),
]);
