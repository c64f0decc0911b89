// Builds and updates elements. Strings only ever become text nodes or attribute values, never markup.

const SVG_TAGS = new Set(["svg", "path", "line"]);
const HANDLERS = ["onclick", "onsubmit", "oninput", "onchange"];

// el returns an element. Attributes and children that are null, undefined or false are left out.
export function el(tag, attributes = {}, ...children) {
  const element = SVG_TAGS.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  const present = (value) => value !== null && value !== undefined && value !== false;
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name)) element[name] = value;
    else if (present(value)) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(Infinity).filter(present));
  return element;
}

// update gives parent these children. It keeps the existing nodes where it can, so that a refresh preserves
// focus, typed text, selection and scroll positions.
export function update(parent, ...children) {
  patchChildren(parent, el("div", {}, children));
}

function patchChildren(current, wanted) {
  const nodes = [...wanted.childNodes];
  nodes.forEach((node, i) => {
    const existing = current.childNodes[i];
    if (existing) patch(existing, node);
    else current.append(node);
  });
  while (current.childNodes.length > nodes.length) current.lastChild.remove();
}

function patch(current, wanted) {
  if (current.nodeName !== wanted.nodeName) {
    current.replaceWith(wanted);
  } else if (current.nodeType === Node.TEXT_NODE) {
    if (current.data !== wanted.data) current.data = wanted.data;
  } else {
    patchAttributes(current, wanted);
    patchChildren(current, wanted);
  }
}

function patchAttributes(current, wanted) {
  // A control follows the address, for example after "back", unless the address follows what the user is typing in it.
  if (current.nodeName === "INPUT") {
    const leads = current.oninput && current === document.activeElement;
    if (current.defaultValue !== wanted.defaultValue && !leads) current.value = wanted.defaultValue;
    if (current.defaultChecked !== wanted.defaultChecked) current.checked = wanted.defaultChecked;
  }
  for (const name of current.getAttributeNames()) {
    if (name === "open") continue; // the user has expanded a detail
    if (!wanted.hasAttribute(name)) current.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (current.getAttribute(name) !== value) current.setAttribute(name, value);
  }
  for (const name of HANDLERS) current[name] = wanted[name];
}
