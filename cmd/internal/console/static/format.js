// Formats numbers as `sluice status` does. An unknown value is a dash.

const UNKNOWN = "–";
const known = (value) => typeof value === "number" && value >= 0;
const grouped = new Intl.NumberFormat("en-US");

export const count = (n) => (known(n) ? grouped.format(Math.round(n)) : UNKNOWN);

// statistic shows a count of a topic or group, unless the user may only list it.
export const statistic = (row, name) => count(row.restricted ? null : row[name]);

// decimal keeps one decimal place below 100.
export const decimal = (n) => (known(n) ? grouped.format(n >= 100 ? Math.round(n) : Math.round(n * 10) / 10) : UNKNOWN);

export function size(bytes) {
  if (!known(bytes)) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  while (bytes >= 1024 && units.length > 1) {
    bytes /= 1024;
    units.shift();
  }
  return `${decimal(bytes)} ${units[0]}`;
}

export const usage = (bytes, limit) => (limit > 0 ? `${size(bytes)} of ${size(limit)}` : size(bytes));

// duration shows the two largest units of a number of nanoseconds.
export function duration(ns) {
  if (!known(ns)) return UNKNOWN;
  const s = Math.floor(ns / 1e9);
  const pair = (large, largeUnit, small, smallUnit) => `${Math.floor(large)}${largeUnit}${String(Math.floor(small)).padStart(2, "0")}${smallUnit}`;
  if (s < 60) return `${s}s`;
  if (s < 3600) return pair(s / 60, "m", s % 60, "s");
  if (s < 86400) return pair(s / 3600, "h", (s / 60) % 60, "m");
  return pair(s / 86400, "d", (s / 3600) % 24, "h");
}

// drain shows an estimate of the time to drain, which is null while the backlog does not shrink.
export function drain(ns) {
  if (ns === null) return "not draining";
  return ns === 0 ? "caught up" : duration(Math.max(ns, 1e9));
}

// time shows an RFC 3339 time in the browser's zone, which it names by its offset.
export function time(text) {
  const t = new Date(text);
  if (!(t.getTime() > 0)) return UNKNOWN;
  const two = (n) => String(n).padStart(2, "0");
  const date = `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())}`;
  const east = -t.getTimezoneOffset();
  const zone = east === 0 ? "UTC" : `${east > 0 ? "+" : "-"}${two(Math.floor(Math.abs(east) / 60))}:${two(Math.abs(east) % 60)}`;
  return `${date} ${two(t.getHours())}:${two(t.getMinutes())}:${two(t.getSeconds())} ${zone}`;
}

export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

// visible replaces control characters and those that reorder text with escapes such as \u001b. Tabs and line feeds stay.
export const visible = (text) =>
  text.replace(/[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]/g, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
