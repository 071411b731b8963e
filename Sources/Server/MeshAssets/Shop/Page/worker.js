// SPDX-License-Identifier: Apache-2.0
// A service worker that loads the page and its pictures from whichever server of the shop responds.
/* global addEventListener, caches, clients, location, skipWaiting, URL */
import { Site } from '/client.js';

// With these files the page also opens while every server is down, and recovers by itself.
const SHELL = [
  './', '/client.js', 'shop.css', 'site.js', 'catalogue.js', 'till.js', 'receipts.js', 'view.js',
  'reservations.js', 'token.js', 'demo.js', 'demo.css', 'guest.html', 'guest.js',
];
const site = new Site({ queue: false });

async function load(path) {
  const cache = await caches.open('shop');
  try {
    const response = await site.fetch(path);
    if (response.ok) await cache.put(path, response.clone());
    return response;
  } catch (error) {
    return (await cache.match(path)) ?? Promise.reject(error);
  }
}

addEventListener('install', (event) => {
  skipWaiting();
  event.waitUntil(Promise.all([
    site.discover(),
    caches.open('shop').then((cache) => cache.addAll(SHELL)),
  ]));
});
addEventListener('activate', (event) => event.waitUntil(clients.claim()));
addEventListener('fetch', (event) => {
  const { origin, pathname } = new URL(event.request.url);
  const isFile = pathname.startsWith('/content/') || pathname === '/client.js';
  if (origin === location.origin && isFile) event.respondWith(load(pathname));
});
