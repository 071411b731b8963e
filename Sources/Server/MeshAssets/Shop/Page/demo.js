// SPDX-License-Identifier: Apache-2.0
// The switches and the QR code of `meshd --dev --example shop`. They come from its supervisor,
// which no real mesh has.
/* global document, fetch, localStorage, matchMedia, setTimeout */
import { shop } from './site.js';
import { $, capitalised, h, onButton, show } from './view.js';

const switches = h('div', {});
const failure = h('p', { role: 'alert' });
document.body.prepend(h('details', { id: 'demo', open: matchMedia('(width > 760px)').matches },
  h('summary', {}, h('b', {}, 'Try to break it.'), ' Switch off a WAN or a server, then sell or reload.'),
  switches, failure));
const poster = h('div', { id: 'poster' });
$('#reservations').after(poster);

async function call(method, path) {
  const response = await fetch(`http://127.0.0.1:${Number(localStorage.demo)}/${path}`,
    { method, headers: { Authorization: `Bearer ${localStorage.token}` } });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

const toggle = (label, path, isOn) =>
  h('button', { role: 'switch', value: path, 'aria-checked': String(isOn) }, label);
const link = (label, href) => href && h('a', { href, target: '_blank' }, label);

function group({ name, online, servers, kiosk, console }) {
  const isCentre = 'centre' in servers;
  return h('fieldset', {},
    h('legend', {}, isCentre ? 'Head office' : `${capitalised(name)} shop`,
      name === shop ? ' (here)' : link('Kiosk', kiosk), link('Console', console)),
    !isCentre && toggle('WAN', `wan/${name}`, online),
    Object.keys(servers).sort().map((node) => toggle(node, `servers/${node}`, servers[node])),
    isCentre && h('button', { value: 'offer', disabled: !servers.centre }, 'Cut a price in 20 s'));
}

function showPoster({ url, qr }) {
  const path = qr.flatMap((row, y) =>
    [...row.matchAll(/1+/g)].map((run) => `M${run.index} ${y}.5h${run[0].length}`));
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${qr.length} ${qr.length}">
    <path stroke="black" shape-rendering="crispEdges" d="${path.join('')}"/></svg>`;
  const src = `data:image/svg+xml,${encodeURIComponent(svg)}`;
  show(poster, h('img', { src, width: qr.length * 3, alt: 'QR code for customers' }),
    h('p', {}, 'Customers scan this to reserve a size. ', link('Be a customer', url)),
    url.includes('//127.') && h('small', {}, 'For a real phone, start meshd with ',
      h('code', {}, '--http-listen 0.0.0.0:7373 --http-plaintext')));
}

const button = (value) => switches.querySelector(`[value="${value}"]`);

async function refresh() {
  try {
    const sites = await (await call('GET', 'sites')).json();
    const focused = switches.querySelector(':focus')?.value;
    show(switches, sites.sort((a, b) => b.name.localeCompare(a.name)).map(group));
    button(focused)?.focus({ preventScroll: true });
    const own = sites.find(({ name }) => name === shop);
    if (own?.poster) showPoster(own.poster);
  } catch {
    show(switches, 'Start meshd --dev --example shop, and open the link that it prints.');
  }
  setTimeout(refresh, 500);
}
refresh();

onButton(switches, (path) => {
  const action = { true: '/off', false: '/on' }[button(path).ariaChecked] ?? '';
  call('POST', path + action).then(() => show(failure), (error) => show(failure, error.message));
});
