// Polls the node and shows the page that the address selects.

import { get } from "./api.js";
import { el, update } from "./dom.js";
import { current, href } from "./route.js";
import { record } from "./samples.js";
import { badge, note } from "./widgets.js";
import { deadLetter, deadLetters } from "./pages/deadletters.js";
import { edge, edges } from "./pages/edges.js";
import { gaps } from "./pages/gaps.js";
import { group, groups } from "./pages/groups.js";
import { message } from "./pages/message.js";
import { isSearch, search } from "./pages/messages.js";
import { overview } from "./pages/overview.js";
import { replicas } from "./pages/replicas.js";
import { topic, topics } from "./pages/topics.js";

const POLL_MS = 1000;

const TITLES = {
  overview: "Overview", topics: "Topics", groups: "Groups", "dead-letters": "Dead letters", gaps: "Gaps", replicas: "Replicas", edges: "Edges",
};

// A page's render function takes {node, summary, store, parameters, refresh} and returns its elements.
// It is called again after every `polls` polls; never, if that is Infinity or the page shows a search, which may read many messages.
const PAGES = new Map(Object.entries({
  overview: { render: overview, polls: 1 },
  topics: { render: topics },
  topic: { render: topic, parent: "topics" },
  message: { render: message, parent: "topics", polls: Infinity },
  search: { render: search, parent: "topics" },
  groups: { render: groups },
  group: { render: group, parent: "groups" },
  "dead-letters": { render: deadLetters },
  "dead-letter": { render: deadLetter, parent: "dead-letters" },
  gaps: { render: gaps },
  replicas: { render: replicas },
  edges: { render: edges },
  edge: { render: edge, parent: "edges" },
}).map(([name, page]) => [name, { parent: name, polls: 3, ...page }]));

const part = (id) => document.getElementById(id);
const selected = () => PAGES.get(current().page) ?? PAGES.get("overview");

let node; // the response to GET node
let summary; // the latest response to GET overview
let pollsLeft = 0; // until the page is rendered again
let latestRender = 0;
let shown; // the subject whose elements are in the document

async function refresh() {
  if (!summary) return;
  const page = selected();
  const { parameters } = current();
  const store = node.stores.includes(parameters.store) ? parameters.store : node.stores[0];
  const thisRender = ++latestRender;
  showHeader();
  pollsLeft = Infinity;
  let content;
  let polls = isSearch(parameters) ? Infinity : page.polls;
  try {
    content = await page.render({ node, summary, store, parameters, refresh });
  } catch (error) {
    content = note("bad", error.message);
    polls = Math.min(polls, 3);
  }
  if (thisRender !== latestRender) return; // the user has moved on
  pollsLeft = polls;
  const subject = href(current().page, { store, id: parameters.id, name: parameters.name });
  if (subject !== shown) { // what was typed for one edge, topic or group must not reach another
    part("page").replaceChildren();
    scrollTo(0, 0);
    shown = subject;
  }
  update(part("page"), content);
}

function showHeader() {
  const { parent } = selected();
  const { store } = current().parameters;
  document.title = `${TITLES[parent]} · ${node.host} · Sluice`;
  update(part("nav"), node.pages.map((name) =>
    el("a", { href: href(name, { store }), "aria-current": name === parent && "page" }, TITLES[name])));
  update(part("node"), node.user && `${node.user} at `, `${node.host} `, badge(summary.status));
}

async function poll() {
  const alert = part("alert");
  try {
    const latest = await get(["overview"]);
    const routesChanged = Boolean(latest.broker?.forwarding) !== Boolean(summary?.broker?.forwarding);
    if (!summary || !alert.hidden || routesChanged || latest.uptime_ns < summary.uptime_ns) { // a restart can change the roles
      node = await get(["node"]);
    }
    await record(latest);
    summary = latest;
  } catch (error) {
    update(alert, error.message, summary && " The figures below are out of date.");
    alert.hidden = false;
    return;
  }
  alert.hidden = true;
  showHeader();
  if (--pollsLeft <= 0 && !document.hidden) refresh();
}

addEventListener("hashchange", refresh);
for (;;) {
  await Promise.all([poll(), new Promise((resolve) => setTimeout(resolve, POLL_MS))]);
}
