// Calls the console's JSON API. Addresses are relative, so that a proxy can serve the console below any path.

const TIMEOUT_MS = 10_000;

// query returns the parameters that have a value as "?name=value", or "".
export function query(parameters) {
  const text = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value || value === 0)).toString();
  return text && `?${text}`;
}

// address returns the URL of a path. It has no credentials: fetch rejects those, and a relative one inherits the page's.
export const address = (path, parameters = {}) =>
  new URL(`api/${path.map(encodeURIComponent).join("/")}${query(parameters)}`, location.origin + location.pathname);

async function call(path, parameters, options, signal = AbortSignal.timeout(TIMEOUT_MS)) {
  let response, text;
  try {
    response = await fetch(address(path, parameters), { ...options, signal });
    text = await response.text();
  } catch {
    throw new Error("Sluice does not respond.");
  }
  const isJSON = response.headers.get("Content-Type")?.startsWith("application/json");
  if (response.ok && isJSON) return JSON.parse(text);
  const { error, offline } = isJSON ? JSON.parse(text) : {};
  throw Object.assign(new Error(error || `The request failed with HTTP status ${response.status}.`), { offline, status: response.status });
}

// get and post take the segments of a path, and throw an Error whose message can be shown. A signal replaces the timeout.
export const get = (path, parameters = {}, signal) => call(path, parameters, {}, signal);
export const post = (path, body, parameters = {}, signal) =>
  call(path, parameters, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) }, signal);
