// SPDX-License-Identifier: Apache-2.0
// Helpers for drawing. A framework would take their place.
/* global document */

export const $ = (selector) => document.querySelector(selector);

export const money = (cents) =>
  (cents / 100).toLocaleString('en', { style: 'currency', currency: 'EUR' });

export const capitalised = (name) => name[0].toUpperCase() + name.slice(1);

/** Each server numbers its own series, NAME/SITE/SERVER/RUN, so a number alone is ambiguous. */
export function receipt({ series, number }) {
  const [, , server, run] = series.split('/');
  const text = `Receipt ${number} · ${server}/${run.slice(0, 6)}`;
  return h('span', { class: 'receipt', title: series }, text);
}

/** The end of a guest's random name is enough to tell the customers in a shop apart. */
export const pickupCode = (name) => name.slice(-4).toUpperCase();

export function duration(milliseconds) {
  const seconds = Math.max(0, Math.round(milliseconds / 1000));
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

/** Creates an element. Strings become text, so a record cannot inject markup. */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false) element.setAttribute(name, value);
  }
  element.append(...children.flat().filter((child) => child || child === 0));
  return element;
}

/** Sets an element's children. Unchanged nodes stay, and keep the focus and a click in progress. */
export function show(parent, ...children) {
  const nodes = [...h('div', {}, ...children).childNodes];
  nodes.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (!old) parent.append(node);
    else if (!old.cloneNode().isEqualNode(node.cloneNode())) old.replaceWith(node);
    else show(old, ...node.childNodes);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
}

/** Calls `action` with the value and name of any button that is pressed within an element. */
export function onButton(parent, action) {
  parent.addEventListener('click', ({ target }) => {
    const button = target.closest('button');
    if (button) action(button.value, button.name);
  });
}
