// SPDX-License-Identifier: Apache-2.0
import { webcrypto } from 'node:crypto';

export * from '../src/index.js';
export { fileQueue } from './files.js';

// Node 18 does not have this global.
globalThis.crypto ??= webcrypto;
