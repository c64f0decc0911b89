// Draws line charts.

import { el } from "./dom.js";
import { decimal, duration } from "./format.js";

const MIN_WINDOW_NS = 30e9;
const WIDTH = 600;
const HEIGHT = 100;

// axisTop returns the smallest of 2, 4, 6, 8 and 10 times a power of ten that is at least value.
function axisTop(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return [2, 4, 6, 8, 10].map((factor) => factor * power).find((top) => top >= value);
}

// runs splits a series into lists of [time, value] at the samples that lack a value. A rate is the mean since the
// sample before, so its run begins there.
function runs(samples, key, isRate) {
  const all = [];
  samples.forEach(({ at, [key]: value }, i) => {
    if (value === undefined) return;
    if (samples[i - 1]?.[key] === undefined) all.push([[isRate ? samples[i - 1].at : at, value]]);
    all.at(-1).push([at, value]);
  });
  return all;
}

// chart draws series, given as {key: label}, of samples that have these keys and a time `at` in nanoseconds.
// The last sample is the present.
export function chart(title, samples, series, { isRate = false } = {}) {
  const keys = Object.keys(series);
  const latest = samples.at(-1) ?? { at: 0 };
  const span = Math.max(latest.at - (samples[0]?.at ?? 0), MIN_WINDOW_NS);
  const top = axisTop(Math.max(0, ...samples.flatMap((sample) => keys.map((key) => sample[key] ?? 0))));
  const point = ([at, value]) => `${(WIDTH * (1 - (latest.at - at) / span)).toFixed(1)},${(HEIGHT * (1 - value / top)).toFixed(1)}`;
  const line = (run) => `M${run.map(point).join(" ")}`;
  const area = (run) => `M${[[run[0][0], 0], ...run, [run.at(-1)[0], 0]].map(point).join(" ")}Z`;
  // A series that has ended continues as a dashed line.
  const lastKnown = (last) => (last?.[0] < latest.at ? line([last, [latest.at, last[1]]]) : "");
  const paths = (all, i) => [
    el("path", { class: `area series-${i}`, d: all.map(area).join("") }),
    el("path", { class: `line series-${i}`, d: all.map(line).join("") }),
    el("path", { class: `last-known series-${i}`, d: lastKnown(all.at(-1)?.at(-1)) }),
  ];
  return el("figure", { class: "chart" },
    el("figcaption", {},
      el("h3", {}, title),
      keys.map((key, i) => el("span", { class: `legend series-${i}` }, `${series[key]} `, el("b", {}, decimal(latest[key]))))),
    el("div", { class: "y-axis" }, [top, top / 2, 0].map((value) => el("span", {}, decimal(value)))),
    el("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": title },
      [0, HEIGHT / 2, HEIGHT].map((y) => el("line", { x1: 0, x2: WIDTH, y1: y, y2: y })),
      keys.map((key) => runs(samples, key, isRate)).map(paths)),
    el("div", { class: "x-axis" }, el("span", {}, `${duration(span)} ago`), el("span", {}, "now")));
}
