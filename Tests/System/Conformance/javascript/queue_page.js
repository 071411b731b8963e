// SPDX-License-Identifier: Apache-2.0
// The application of test_queue.py: a Site, what its handlers received, and faults to inject.
/* global DOMException, IDBDatabase, indexedDB, window */

export async function start(library, options, faults) {
  Object.assign(window, { faults, probes: 0, delivered: [], warnings: [], connections: new Set() });
  const { fetch } = window;
  window.fetch = async (url, request) => {
    if (url.endsWith('/v1/whoami')) window.probes++;
    if (faults.offline) throw new TypeError('offline');
    const response = await fetch(url, request);
    if (!faults.loseResponse || !request.body) return response;
    faults.offline = true;
    throw new TypeError('the response is lost');
  };
  const { transaction } = IDBDatabase.prototype;
  IDBDatabase.prototype.transaction = function (...parameters) {
    window.connections.add(this);
    if (faults.storageErrors-- > 0) throw new DOMException('connection lost', 'UnknownError');
    return transaction.apply(this, parameters);
  };
  const { Site } = await import(`/${library}/src/index.js`);
  window.site = new Site({ patience: 20_000, ...options });
  window.site.ondelivered = (write, result) => window.delivered.push({ id: write.id, ...result });
  window.site.onwarning = message => window.warnings.push(message);
  window.atOnce = { timeout: 0 };
}

/** Returns the names and the rows of all databases as text. */
export async function stored() {
  const resultOf = request =>
    new Promise(resolve => { request.onsuccess = () => resolve(request.result); });
  const contents = {};
  for (const { name } of await indexedDB.databases()) {
    const database = await resultOf(indexedDB.open(name));
    const [store] = database.objectStoreNames;
    contents[name] = await resultOf(database.transaction(store).objectStore(store).getAll());
    database.close();
  }
  return JSON.stringify(contents);
}
