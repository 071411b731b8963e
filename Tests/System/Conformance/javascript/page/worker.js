// SPDX-License-Identifier: Apache-2.0
/* global addEventListener, location, URL */
import { Site } from '/client.js';

const site = new Site({ token: location.search.slice(1), queue: false });

addEventListener('install', event => event.waitUntil(site.discover()));
addEventListener('fetch', event => {
  const { pathname } = new URL(event.request.url);
  if (/^\/(content\/|client\.js$)/.test(pathname)) event.respondWith(site.fetch(pathname));
});
