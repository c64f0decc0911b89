// The parts from which pages are composed.

import { el } from "./dom.js";
import { count, visible } from "./format.js";
import { changed, current, href } from "./route.js";

export const PAGE_SIZE = 50;
const FILTER_DELAY_MS = 200;

const TONES = {
  good: ["ok", "online", "in sync", "serving", "following", "reachable", "leader", "done", "consumed"],
  bad: ["refusing", "stuck", "offline", "stalled", "disk-full", "full", "refused", "refused again", "quiet", "suspended", "stopped", "failed", "disconnected", "unreachable", "expired", "missed"],
  muted: ["unverified", "standby", "unreported", "follower", "replaced", "taken back", "stored"],
};

// badge shows a state in the colour of its severity. Any other state is a warning.
export function badge(state, tone = Object.keys(TONES).find((name) => TONES[name].includes(state)) ?? "warning") {
  return el("span", { class: `badge ${tone}` }, visible(state ?? ""));
}

export const link = (text, page, parameters) => el("a", { href: href(page, parameters) }, text);
export const linkButton = (text, page, parameters) => el("a", { class: "button", href: href(page, parameters) }, text);
export const code = (text) => el("code", {}, visible(text ?? ""));
export const muted = (...text) => el("span", { class: "muted" }, text);
export const note = (tone, ...text) => el("p", { class: `note ${tone}` }, el("span", {}, text));
export const section = (title, ...content) => el("section", { "aria-label": title }, el("h2", {}, title), content);
export const bar = (...content) => el("div", { class: "bar" }, content);
export const sideBySide = (...content) => el("div", { class: "columns" }, content);
export const heading = (title, ...controls) => bar(el("h1", {}, title), controls);

// tiles shows figures, each given as [label, value, detail]. False entries are left out.
export function tiles(...figures) {
  return el("dl", { class: "tiles" }, figures.filter(Boolean).map(([label, value, detail]) =>
    el("div", { class: "tile", "data-figure": label },
      el("dt", {}, label),
      el("dd", {}, el("span", {}, value), detail && el("small", {}, detail)))));
}

// These describe the columns of a table. cell returns a row's content. Only text and time columns wrap.
export const column = (title, cell) => ({ title, cell });
export const numberColumn = (title, cell) => ({ title, cell, class: "number" });
export const textColumn = (title, cell) => ({ title, cell, class: "text" });
export const timeColumn = (title, cell) => ({ title, cell, class: "time" });

// table shows rows, or the text `empty` if there are none. False columns are left out.
export function table(rows, columns, empty = "None.") {
  if (!rows?.length) return note("", muted(empty));
  columns = columns.filter(Boolean);
  const cell = (row, c) => el("td", { class: c.class, "data-label": c.title }, c.cell(row));
  return el("div", { class: columns.length > 3 ? "table wide" : "table" }, el("table", {},
    el("thead", {}, el("tr", {}, columns.map((c) => el("th", { class: c.class, scope: "col" }, c.title)))),
    el("tbody", {}, rows.map((row) => el("tr", {}, columns.map((c) => cell(row, c)))))));
}

// cut says so if a list has fewer items than its total.
export const cut = (shown, total) => shown < total && muted(`Only ${count(shown)} of ${count(total)} are shown.`);

// listParameters returns the API's parameters for the page of a list that the address selects.
export const listParameters = ({ q, offset, system }) => ({ q, offset, system, limit: PAGE_SIZE });

// list shows one page of a list with links to its neighbours.
export function list({ total, items }, parameters, columns, empty) {
  const offset = Number(parameters.offset ?? 0);
  const last = Math.max(Math.ceil(total / PAGE_SIZE) - 1, 0) * PAGE_SIZE;
  const step = (text, enabled, to) => el("a", { class: "button", href: enabled && changed({ offset: to || null }) }, text);
  if (total > 0) empty = "This page is past the end of the list.";
  else if (parameters.q) empty = "Nothing matches the filter.";
  return el("section", {},
    table(items, columns, empty),
    (offset > 0 || total > PAGE_SIZE) && bar(
      step("Previous", offset > 0, Math.min(Math.max(offset - PAGE_SIZE, 0), last)),
      step("Next", offset < last, offset + PAGE_SIZE),
      items.length > 0 && muted(`${count(offset + 1)} to ${count(offset + items.length)} of ${count(total)}`)));
}

let filterTimer;

// filter is a field that sets the parameter q while the user types.
export function filter(parameters, label) {
  const oninput = ({ target }) => {
    clearTimeout(filterTimer);
    const { page } = current();
    filterTimer = setTimeout(() => {
      if (current().page === page) location.replace(changed({ q: target.value.trim(), offset: null }));
    }, FILTER_DELAY_MS);
  };
  return el("input", { type: "search", class: "end", placeholder: label, "aria-label": label, value: parameters.q ?? "", oninput });
}

// systemToggle is a check box that sets the parameter system.
export function systemToggle(parameters, label) {
  const onchange = ({ target }) => location.replace(changed({ system: target.checked ? 1 : null, offset: null }));
  return el("label", {}, el("input", { type: "checkbox", checked: Boolean(parameters.system), onchange }), ` ${label}`);
}

// storeSwitch selects among the stores of a process that has several.
export function storeSwitch({ node, store }) {
  return node.stores.length > 1 && node.stores.map((name) =>
    el("a", { class: "button", href: changed({ store: name, offset: null, cursor: null }), "aria-current": name === store && "true" }, name));
}
