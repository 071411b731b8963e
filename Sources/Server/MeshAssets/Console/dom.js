// SPDX-License-Identifier: Apache-2.0
// A small virtual DOM. Strings always become text nodes, so no value can turn into markup.
/* global document */

const SVG = "http://www.w3.org/2000/svg";

/**
 * The description from which each node was last drawn.
 * @type {WeakMap<Node, VNode | string>}
 */
const drawn = new WeakMap();

/** Only `h` makes these, so an object from a stored JSON value cannot pass for an element. */
class Description {
  /** @param {string} tag @param {VNode["props"]} props @param {VNode["children"]} children */
  constructor(tag, props, children) {
    this.tag = tag;
    this.props = props;
    this.children = children;
  }
}

/**
 * Describes an element. `on…` properties are listeners, and a changed `key` replaces the element.
 * @param {string} selector a tag with classes, such as `p.note`
 * @param {VNode["props"] | null} [props]
 * @param {...Child} children
 * @returns {VNode}
 */
export function h(selector, props, ...children) {
  const [tag, ...classes] = selector.split(".");
  return new Description(tag, { ...props, class: classes.join(" ") || undefined }, flatten(children));
}

/** @param {Child} child @param {(VNode | string)[]} into */
function flatten(child, into = []) {
  if (Array.isArray(child)) for (const one of child) flatten(one, into);
  else if (child instanceof Description || typeof child === "string") into.push(child);
  // An absent child keeps its position, so that its siblings keep their focus and input.
  else into.push(child || child === 0 ? JSON.stringify(child) : "");
  return into;
}

/**
 * Updates the children of `parent` in place.
 * @param {Element} parent @param {Child} content
 */
export function render(parent, content) {
  const wanted = flatten(content);
  const nodes = [...parent.childNodes];
  wanted.forEach((next, index) => {
    const node = nodes[index];
    const result = patch(parent, node, next);
    if (!node) parent.append(result);
    else if (result !== node) node.replaceWith(result);
  });
  for (const extra of nodes.slice(wanted.length)) extra.remove();
}

/** @param {Element} parent @param {Node | undefined} node @param {VNode | string} next @returns {Node} */
function patch(parent, node, next) {
  const last = node && drawn.get(node);
  if (node && last === next) return node;
  if (typeof next === "string") {
    const text = document.createTextNode(next);
    drawn.set(text, next);
    return text;
  }
  const old = typeof last === "object" && last.tag === next.tag && last.props.key === next.props.key ? last : null;
  const element = old ? /** @type {Element} */ (node) : create(parent, next.tag);
  render(element, next.children);
  for (const name of Object.keys({ ...old?.props, ...next.props })) {
    if (name !== "key" && old?.props[name] !== next.props[name]) assign(element, name, next.props[name]);
  }
  drawn.set(element, next);
  return element;
}

/** @param {Element} parent @param {string} tag */
function create(parent, tag) {
  return tag === "svg" || parent.namespaceURI === SVG
    ? document.createElementNS(SVG, tag)
    : document.createElement(tag);
}

/** @param {Element} element @param {string} name @param {any} value */
function assign(element, name, value) {
  if (name.startsWith("on")) Reflect.set(element, name, value);
  else if (name === "value") Reflect.set(element, name, value ?? "");
  else if (value === undefined || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? "" : value);
}

/**
 * An element of index.html.
 * @param {string} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * A submit listener that passes the form's fields to `handle`.
 * @param {(fields: {[name: string]: string}) => unknown} handle
 */
export const submit = (handle) => (/** @type {Event} */ event) => {
  event.preventDefault();
  const controls = /** @type {HTMLInputElement[]} */ ([.../** @type {HTMLFormElement} */ (event.target).elements]);
  handle(
    Object.fromEntries(
      controls.filter((one) => one.name && (one.type !== "radio" || one.checked)).map((one) => [one.name, one.value]),
    ),
  );
};
