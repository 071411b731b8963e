// SPDX-License-Identifier: Apache-2.0
/* global Blob */
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { mkdir, open, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { QueueFull } from '../src/errors.js';
import { sleep } from '../src/tasks.js';

const rowName = /^\d{15}-[\da-f-]+\.json$/;
const temporaryName = /^(.+\.json\.)?[\da-f-]{36}\.tmp$/;
const temporaryLifetime = 3600_000;
const writeMethods = ['PUT', 'PATCH', 'POST', 'DELETE'];
const updateAttemptsMax = 10;

/** @param {{code?: string}} error */
function ignoreMissing(error) {
  if (error.code !== 'ENOENT') throw error;
  return undefined;
}

/**
 * Makes the names in a folder durable.
 * @param {string} folder
 */
async function syncFolder(folder) {
  const handle = await open(folder, 'r');
  try {
    await handle.sync();
  } catch (error) {
    // Windows cannot sync a folder.
    if (error.code !== 'EPERM') throw error;
  } finally {
    await handle.close();
  }
}

/** @param {Api.StoredWrite} row */
async function encodeRow({ body, ...row }) {
  const content = body instanceof Blob
    ? { base64: Buffer.from(await body.arrayBuffer()).toString('base64') } : { body };
  return Buffer.from(JSON.stringify({ ...row, ...content }));
}

/**
 * One file for each row. A row appears by an atomic rename, so a crash leaves no partial row, and
 * processes can share the folder without a lock.
 * @implements {Api.Table}
 */
class FileTable {
  #folder;
  #admit;
  #isPrepared = false;
  /** @type {string | undefined} the outermost new folder, which a repeated `mkdir` does not name */
  #created;
  /** @type {Map<string, number>} */
  #sizes = new Map();

  /**
   * @param {string} folder
   * @param {(row: Api.StoredWrite, bytes: number) => Promise<void>} [admit] throws to refuse a row
   */
  constructor(folder, admit) {
    this.#folder = folder;
    this.#admit = admit;
  }

  /** The total size of the rows. Each is measured only once. */
  async bytes() {
    const sizes = new Map();
    for (const key of await this.keys()) {
      const size = this.#sizes.get(key) ?? (await stat(this.#path(key)).catch(ignoreMissing))?.size;
      sizes.set(key, size ?? 0);
    }
    this.#sizes = sizes;
    return [...sizes.values()].reduce((sum, size) => sum + size, 0);
  }

  async keys() {
    if (!this.#isPrepared) await this.#prepare();
    return (await readdir(this.#folder)).filter(name => rowName.test(name)).sort();
  }

  /** @param {Api.TableKey} key */
  async get(key) {
    const text = await readFile(this.#path(key), 'utf8').catch(ignoreMissing);
    if (text === undefined) return undefined;
    try {
      const { base64, ...row } = JSON.parse(text);
      const isWrite = row.name && row.path?.startsWith('/v1/') && writeMethods.includes(row.method);
      if (!isWrite) throw new Error('it is not a write');
      if (base64 === undefined) return row;
      return { ...row, body: new Blob([Buffer.from(base64, 'base64')]) };
    } catch (cause) {
      throw new Error(`${this.#path(key)} is corrupt; repair or delete it`, { cause });
    }
  }

  /** @param {Api.StoredWrite} row */
  async add(row) {
    const content = await encodeRow(row);
    await this.#admit?.(row, content.length);
    const number = parseInt((await this.keys()).pop() ?? '0', 10) + 1;
    const key = `${String(number).padStart(15, '0')}-${randomUUID()}.json`;
    await this.#store(key, content);
    return key;
  }

  /** @param {Api.TableKey} key @param {Api.StoredWrite} row */
  async replace(key, row) { await this.update(key, () => row); }

  /** @param {Api.TableKey} key @param {Api.RowChange} change */
  async update(key, change) {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#tryUpdate(key, change);
      } catch (error) {
        const isContended = ['ENOENT', 'ENOTEMPTY'].includes(error.code);
        if (!isContended || attempt === updateAttemptsMax) throw error;
      }
      await sleep(Math.random() * 5 * 2 ** attempt);
    }
  }

  /**
   * An update commits by a rename into or out of a staging folder, and removes those of its rivals
   * before it reads the row. A rival has then committed or will fail, and a crash blocks nobody.
   * @param {Api.TableKey} key
   * @param {Api.RowChange} change
   */
  async #tryUpdate(key, change) {
    const staging = `${key}.${randomUUID()}.tmp`;
    const staged = join(this.#path(staging), 'row');
    await mkdir(this.#path(staging), { recursive: true, mode: 0o700 });
    try {
      for (const name of await readdir(this.#folder)) {
        const isRival = name !== staging && name.startsWith(`${key}.`) && temporaryName.test(name);
        if (isRival) await this.#discard(name);
      }
      const row = await this.get(key);
      const changed = row && change(row);
      if (changed === null) {
        await rename(this.#path(key), staged);
        await syncFolder(this.#folder);
      } else if (changed !== row) {
        await this.#store(key, await encodeRow(changed), staged);
      }
      return changed;
    } finally {
      await this.#discard(staging);
    }
  }

  /** @param {Api.TableKey} name */
  #discard(name) { return rm(this.#path(name), { force: true, recursive: true }); }

  /** @param {Api.TableKey} key */
  async delete(key) {
    await this.#discard(key);
    await syncFolder(this.#folder);
  }

  /** @param {Api.TableKey} name */
  #path(name) { return join(this.#folder, String(name)); }

  /** Creates the folder, and removes what crashed processes have left. */
  async #prepare() {
    const made = await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    // An earlier try may have created folders further out, and failed to sync them.
    if (made && made.length < (this.#created?.length ?? Infinity)) this.#created = made;
    const created = this.#created;
    for (let path = this.#folder; created && path.startsWith(created); path = dirname(path)) {
      await syncFolder(dirname(path));
    }
    for (const name of (await readdir(this.#folder)).filter(one => temporaryName.test(one))) {
      const status = await stat(this.#path(name)).catch(ignoreMissing);
      if (status && Date.now() - status.mtimeMs > temporaryLifetime) await this.delete(name);
    }
    this.#isPrepared = true;
  }

  /** @param {Api.TableKey} key @param {Uint8Array} content */
  async #store(key, content, temporary = this.#path(`${randomUUID()}.tmp`)) {
    const handle = await open(temporary, 'wx');
    try {
      await handle.writeFile(content);
      await handle.sync();
      await rename(temporary, this.#path(key));
    } finally {
      await handle.close();
      await rm(temporary, { force: true });
    }
    await syncFolder(this.#folder);
  }
}

/** @type {typeof Api.fileQueue} */
export const fileQueue = (folder, { maxBytes = 64 * 1024 * 1024, ...unknown } = {}) => {
  if (!(maxBytes >= 0) || Object.keys(unknown).length) {
    throw new TypeError("the only option of fileQueue is 'maxBytes', a number from 0");
  }
  const refused = new FileTable(resolve(folder, 'refused'));
  /** @type {FileTable} */
  const waiting = new FileTable(resolve(folder, 'waiting'), async (row, bytes) => {
    // A queue that is full of refused writes must still be able to send them again.
    const used = await waiting.bytes() + (row.isAgain ? 0 : await refused.bytes());
    if (used + bytes > maxBytes) throw new QueueFull(`${maxBytes} bytes`);
  });
  return { waiting, refused };
};
